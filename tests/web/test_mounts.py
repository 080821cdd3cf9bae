"""The dashboard below a nested path of four frameworks, with their protections on, over HTTP."""

import re
import socket
import sys
from contextlib import closing
from html import unescape
from http.client import HTTPConnection
from importlib.util import find_spec

import pytest

from tests.support.commands import running
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]  # the server inherits its socket

COMMON = """
from bunqueue_py import QueueManager
from bunqueue_py.web import Dashboard
manager = QueueManager()
manager.push("emails")
dashboard = Dashboard(manager, may=lambda request: may(request))
"""
ASGI = """
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
async def may(scope):
    return Request(scope).cookies.get("right")
app, admin = App(), App()
app.add_middleware(TrustedHostMiddleware, allowed_hosts=["127.0.0.1"])
admin.mount("/jobs", dashboard.asgi)
app.mount("/admin", admin)
"""
PROGRAMS = {
    "starlette": "from starlette.applications import Starlette as App" + ASGI,
    "fastapi": "from fastapi import FastAPI as App" + ASGI,
    "flask_wtf": """
from flask import Flask, request
from flask_wtf import CSRFProtect
from werkzeug.middleware.dispatcher import DispatcherMiddleware
def may(environ):
    with app.request_context(environ):
        return request.cookies.get("right")
app = Flask("shop")
app.secret_key = "for the test"
CSRFProtect(app)
app.wsgi_app = DispatcherMiddleware(app.wsgi_app, {"/admin/jobs": dashboard.wsgi})
""",
    "django": """
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.urls import include, path
def may(request):
    return request.COOKIES.get("right")
guards = ["security.Security", "common.Common", "csrf.CsrfView", "clickjacking.XFrameOptions"]
settings.configure(
    ROOT_URLCONF="shop", SECRET_KEY="for the test", ALLOWED_HOSTS=["127.0.0.1"],
    MIDDLEWARE=[f"django.middleware.{name}Middleware" for name in guards],
)
urlpatterns = [path("admin/", include([path("jobs/", dashboard.django)]))]
app = get_wsgi_application()
""",
}


@pytest.mark.parametrize("framework", PROGRAMS)
def test_the_dashboard_works_under_a_nested_path(framework, tmp_path):
    if find_spec(framework) is None:
        pytest.skip(f"{framework} comes with the extra dev")
    (tmp_path / "shop.py").write_text(COMMON + PROGRAMS[framework])

    def ask(method, query, **headers):
        with closing(HTTPConnection(host, timeout=TIMEOUT)) as connection:
            connection.request(method, f"/admin/jobs/{query}", headers=headers)
            reply = connection.getresponse()
            return reply.status, reply.getheader("location") or reply.read().decode()

    with socket.create_server(("127.0.0.1", 0)) as listening:
        host, fd = f"127.0.0.1:{listening.getsockname()[1]}", listening.fileno()
        kind = "asgi3" if ASGI in PROGRAMS[framework] else "wsgi"
        command = [sys.executable, "-m", "uvicorn", "shop:app", f"--fd={fd}", f"--interface={kind}"]
        with running(*command, cwd=tmp_path, pass_fds=[fd]):
            assert ask("GET", "")[0] == 403
            pause, own = "?do=pause&queue=emails", f"http://{host}"
            assert ask("POST", pause, cookie="right=look", origin=own)[0] == 403
            assert (
                ask("POST", pause, cookie="right=change", origin="http://other.example")[0] == 403
            )
            assert "no worker runs for queue" in ask("GET", "", cookie="right=look")[1]
            assert ask("POST", pause, cookie="right=change", origin=own) == (303, "?done=pause")
            assert "emails was paused" in ask("GET", "?done=pause", cookie="right=look")[1]

            def page(query):
                return unescape(ask("GET", query, cookie="right=change")[1])

            (box,) = re.findall(r'name="(job-[^"]+)" value="(\w+)"', page("?page=jobs"))
            for action, done in [("cancel", "Cancelled"), ("remove", "Removed")]:
                question = page(f"?page=confirm&do={action}-selected&{'='.join(box)}")
                if action == "remove":  # The box is from before the cancellation.
                    assert "Skipping 1 job" in question
                    question = page("?page=confirm&do=remove-matching")
                (button,) = re.findall(r'formaction="([^"]+)"', question)
                _, after = ask("POST", button, cookie="right=change", origin=own)
                assert f"{done} 1 job." in page(after)
