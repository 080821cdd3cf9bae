"""Error reports show the `repr` of local variables, which must not contain a password."""

from bunqueue_py.postgres.django_databases import _Url


def test_the_address_of_a_django_database_hides_its_password():
    assert "s3cr3t" not in repr(_Url("postgresql://?password=s3cr3t"))
