"""Checks the address of a database, and keeps its password out of messages."""

from __future__ import annotations

import re

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError

WITHOUT_SCHEME = re.compile(
    r"""(?! [^?]* \w:/ )  # `_ADDRESS` finds a text that has a scheme
    (?: .* [?&]password=
      | \s* (?: [^\s:/]* :?// )? [^\s:/\\]* : (?!\\) .+ @  # the user and the password
        (?: localhost | \d+(?:\.\d+){3}  # Any other bare host could be the end of a file's name.
          | [\w.,:%\[\]-]* (?: :\d+ | \] | /[\w%-]*/? | (?=\?) )  # hosts, and a port or a database
          | [\w.-]+ :\d+ / [\w-]+ \. (?!db|sqlite) \w+  # a database with a dot
        )
        (?: [?&].* | ["']? \s* | \s+\#.* ) $
    )""",
    re.X,
)
"""Matches `user:password@host/database`, but no name with an ending such as `.db`."""


def without_address(value: object) -> str:
    """Returns `shown(value)` without the address of a server, which may contain a password."""
    return re.sub("://.*", "://...", hide_addresses_without_scheme(shown(value)), flags=re.S)


def hide_addresses_without_scheme(message: str) -> str:
    """Hides the password in each word such as `user:password@host/database`."""
    for word in message.split():
        bare_word = re.sub(r"""^\W*["']|["']\W*$|[,:]$|\\[rn]""", "", word)
        if WITHOUT_SCHEME.match(bare_word):
            hidden = re.sub("(?<=[?&])password=.*", "password=***", word)
            message = message.replace(word, re.sub(":.+@", ":***@", hidden))
    return message


# The scheme may name a driver, as in the URLs of SQLAlchemy.
_SCHEME = re.compile(r"postgres(?:ql)?(?:\+\w+)?://")
_QUOTES = "\"'"


def is_postgres_address(value: object) -> bool:
    """Whether the value is a text that begins like the URL of a PostgreSQL database, also after
    whitespace or a quote."""
    return isinstance(value, str) and _SCHEME.match(value.lstrip().lstrip(_QUOTES)) is not None


def check_no_url_object(value: object, option: str) -> None:
    """Raises `ValidationError` for an address as an object of SQLAlchemy, Pydantic or the like."""
    if not isinstance(value, (str, bytes)) and _SCHEME.search(shown(value)):
        raise ValidationError(
            f"{option} must be a str that begins with postgresql://, not a {type(value).__name__} "
            "object: pass str(url), or url.render_as_string(hide_password=False) in SQLAlchemy"
        )


def split_schema(address: str) -> tuple[str, list[str]]:
    """Takes `schema=` out of the options, since libpq does not know it."""
    base, _, query = address.rpartition("?")
    options = query.split("&")
    named = [each.removeprefix("schema=") for each in options if each.startswith("schema=")]
    others = "&".join(each for each in options if not each.startswith("schema="))
    return (f"{base}?{others}" if named else address), named


def checked_address(value: str, option: str) -> str:
    check_no_url_object(value, option)
    if is_postgres_address(value):
        value = value.strip()  # a secret or a file often ends with a line break
        if value[0] in _QUOTES:
            raise ValidationError(
                f"{option} begins with a quote: remove the quotes around it. Some readers of env "
                "files, such as docker --env-file, keep them"
            )
    if not is_postgres_address(value) or not value.isprintable():
        raise ValidationError(
            f"{option} must be printable text like postgresql://user:password@host/database"
        )
    return _SCHEME.sub("postgresql://", value, count=1)


def address_and_schema(address: str, schema: str | None) -> tuple[str, str]:
    """Returns the address for libpq, and the schema that the address or the argument names."""
    address, named = split_schema(checked_address(address, "address"))
    if schema is None:
        schema = named[0] if named else "bunqueue"
    if any(name != schema for name in named):
        raise ValidationError("name one schema: in the address, or as schema=")
    if not isinstance(schema, str) or not re.fullmatch("(?!pg_)[a-z_][a-z0-9_]{0,62}", schema):
        raise ValidationError(
            "schema must consist of 1 to 63 of the characters a-z 0-9 _, and begin neither "
            f"with a digit nor with pg_, not {shown(schema)}"
        )
    return address, schema
