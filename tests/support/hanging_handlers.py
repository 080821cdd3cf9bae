"""Handlers that hang until a file exists. Worker processes import them."""

import asyncio
import os
import time


def read_reply(path):
    while not os.path.exists(path):
        time.sleep(0.01)


async def await_reply(path):
    while not os.path.exists(path):
        await asyncio.sleep(0.01)


def plain(job):
    if job.data:
        job.update_progress(1)
        read_reply(job.data)


def batch(jobs):
    plain(jobs[0])


async def awaiting(job):
    if job.data:
        job.update_progress(1)
        await await_reply(job.data)


async def blocking(job):
    plain(job)


async def stubborn(job):
    try:
        await awaiting(job)
    finally:
        await await_reply(job.data or ".")
