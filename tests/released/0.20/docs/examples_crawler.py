"""A crawler on asyncio: one job per page, fifty at a time, without duplicates.

    python examples/crawler.py

The script serves a small site on this machine and crawls it. The queue is in memory, so each start
begins a new crawl. If you give the manager a file, the keys of the visited pages outlive `drain`
and `obliterate`. To crawl again, delete the file.
"""

import asyncio
import re
from contextlib import closing
from datetime import timedelta
from hashlib import sha256

from bunqueue_py import Deduplication, Job, Queue, QueueManager, UnrecoverableError, Worker

LINK = re.compile(r'href="(/(?!/)[^"#\s]*)')  # a path on the same site, without its #fragment
PAGES = 40

busy_pages = {7}


async def site(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Page n links to the first page, 2n+1 and 2n+2. Page 7 answers 503 to the first request."""
    with closing(writer):
        request = await reader.readline()
        if not request:
            return
        number = int(request.split()[1][1:])
        status = "503 Busy" if number in busy_pages else "200 OK"
        busy_pages.discard(number)
        links = [n for n in (0, 2 * number + 1, 2 * number + 2) if n < PAGES]
        body = "".join(f'<a href="/{n}">{n}</a>' for n in links)
        writer.write(f"HTTP/1.0 {status}\r\nContent-Type: text/html\r\n\r\n{body}".encode())


async def fetch(port: int, path: str) -> tuple[int, str]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        response = await reader.read()
    head, _, body = response.decode(errors="replace").partition("\r\n\r\n")
    return int(head.split()[1]), body


def add_once(pages: Queue, path: str) -> None:
    # A key may have 256 characters, and a URL may be longer. With hold="ttl", the key outlives its
    # job, so a link back to a finished page adds nothing.
    key = sha256(path.encode()).hexdigest()
    once = Deduplication(key, ttl=timedelta(days=30), hold="ttl")
    pages.add("page", path, deduplication=once, attempts=3, backoff=0.1, timeout=30)


async def main() -> None:
    server = await asyncio.start_server(site, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    fetched = 0  # The queue's own count would include only the completed jobs that it still keeps.
    with closing(server), QueueManager() as manager:
        pages = Queue("pages", manager)

        async def crawl(job: Job) -> None:
            nonlocal fetched
            status, body = await fetch(port, job.data)
            if status == 429 or status >= 500:
                raise ConnectionError(f"{job.data} answered {status}")  # The job is retried.
            if status != 200:
                raise UnrecoverableError(f"{job.data} answered {status}")
            for link in LINK.findall(body):
                add_once(pages, link)
            fetched += 1

        async with Worker(pages, crawl, concurrency=50):
            add_once(pages, "/0")
            await pages.aio.wait_until_empty()
        print(f"{fetched} pages fetched, {pages.counts().failed} failed")


if __name__ == "__main__":
    asyncio.run(main())
