"""A handler whose process lacks `select.poll`, as under eventlet."""

import select

vars(select).pop("poll", None)


def double(job):
    return job.data * 2
