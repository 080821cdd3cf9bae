"""Stands in for a mail service: each mail becomes a file in the folder `mail`."""

import time

from shop.jobs import DATA


def send(key: str, to: str, text: str) -> None:
    """Two calls with the same key give one mail, as with the idempotency key of a real service.

    Give a real client a timeout of its own, because a job's timeout cannot stop a thread."""
    time.sleep(1)
    folder = DATA / "mail"
    folder.mkdir(exist_ok=True)
    path = folder / f"{key}.txt"
    if not path.exists():
        path.write_text(f"To: {to}\n\n{text}\n", encoding="utf-8")
