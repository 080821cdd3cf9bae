from bunqueue_py import QueueManager
from bunqueue_py.web import Dashboard


def who_may(request):  # in Django
    return "change" if request.user.is_superuser else "look" if request.user.is_staff else None


manager = QueueManager("jobs.db", share=True)
dashboard = Dashboard(manager, may=who_may, hide={"iban", "*token*"}, title="shop")
