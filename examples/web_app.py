"""A Starlette app that adds jobs and waits for one, with its worker on the app's own event loop.

    pip install starlette uvicorn
    uvicorn examples.web_app:app

The worker starts and stops in the app's lifespan, inside the server process, so it also works with
`--reload`. With several server processes, each has its own in-memory queue. To give them one queue,
use `QueueManager("jobs.db", share=True)`.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from bunqueue_py import Job, Queue, QueueManager, Worker


async def thumbnail(job: Job) -> dict[str, object]:
    """Stands in for slow work."""
    job.update_progress(50, "scaled")
    return {"image": job.data["image"], "width": 80}


@asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[None]:
    with QueueManager() as manager:
        app.state.images = Queue("images", manager)
        async with Worker(app.state.images, thumbnail, concurrency=20):
            yield


async def add(request: Request) -> JSONResponse:
    """POST /images: adds a job and responds immediately."""
    data = await request.json()
    images: Queue = request.app.state.images
    job = await images.manager.aio.push(images.name, data, name="thumbnail")
    return JSONResponse({"id": job.id}, status_code=202)


async def result(request: Request) -> JSONResponse:
    """GET /images/{id}: waits for that job, up to ten seconds."""
    images: Queue = request.app.state.images
    made = await images.manager.aio.wait_for(request.path_params["id"], timeout=10)
    return JSONResponse(made)


app = Starlette(
    routes=[
        Route("/images", add, methods=["POST"]),
        Route("/images/{id}", result),
    ],
    lifespan=lifespan,
)
