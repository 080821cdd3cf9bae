"""Visits the dashboard as a browser would, without a server."""

from __future__ import annotations

import html
import re

from werkzeug.test import Client

from bunqueue_py.web import Dashboard

OWN = {"Sec-Fetch-Site": "same-origin"}

NASTY = "<x-evil>\"'&{{7*7}}\u202e\x1b#?=/"


def client(manager, right="change", **options):
    return Client(Dashboard(manager, may=lambda request: right, **options).wsgi)


def addresses(page, attribute="href", label="[^<]*"):
    return [html.unescape(a) for a in re.findall(rf'{attribute}="([^"]*)"[^>]*>{label}<', page)]


def press(web, address, *labels):
    """Follows links, and presses the last button. Returns the page after it."""
    for label in labels[:-1]:
        address = addresses(web.get(address).text, "href", label)[0]
    reply = web.post(addresses(web.get(address).text, "formaction", labels[-1])[0], headers=OWN)
    assert (reply.status_code, reply.location[0]) == (303, "?")
    return web.get(reply.location).text


def crawl(web):
    """The text of all pages that links lead to."""
    pages, left = {}, ["?"]
    while left:
        address = left.pop()
        if address not in pages:
            reply = web.get(address)
            assert reply.status_code == 200, address
            assert all(a[0] == "?" for a in addresses(reply.text, "(?:href|action|src)"))
            pages[address] = reply.text
            left += addresses(reply.text)
    return "".join(pages.values())


def fail(manager, error, data=None, name="pay", log="calling", **options):
    manager.push("q", data, name=name, attempts=1, **options)
    job = manager.pull("q", owner=name)
    job.log(log)
    manager.fail(job, error)
    return job
