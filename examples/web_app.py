"""A Starlette app that adds jobs and waits for one, with its workers on the app's own event loop.

    pip install starlette uvicorn
    uvicorn examples.web_app:app

The workers start and stop in the app's lifespan, inside the server process, so the app also works
with `--reload`. With several server processes, each has its own in-memory queue. To give them one
queue, use `Tasks("jobs.db")`.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from bunqueue_py import JobNotFoundError, Tasks, current_job

tasks = Tasks(queue="images")


@tasks.task
async def thumbnail(image: str) -> dict[str, object]:
    """Stands in for slow work."""
    current_job(required=True).update_progress(50, "scaled")
    return {"image": image, "width": 80}


@asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[None]:
    async with tasks.workers(concurrency=20):
        yield


async def add(request: Request) -> JSONResponse:
    """POST /images: adds a job and responds immediately."""
    data = await request.json()
    job = await thumbnail.aio.delay(data["image"])
    return JSONResponse({"id": job.id}, status_code=202)


async def result(request: Request) -> JSONResponse:
    """GET /images/{id}: waits for that job, up to ten seconds."""
    try:
        return JSONResponse(await tasks.manager.aio.wait_for(request.path_params["id"], timeout=10))
    except JobNotFoundError:
        return JSONResponse({"error": "no such job"}, status_code=404)


app = Starlette(
    routes=[
        Route("/images", add, methods=["POST"]),
        Route("/images/{id}", result),
    ],
    lifespan=lifespan,
)
