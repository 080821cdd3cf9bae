"""Stands for the application's own database."""

import sqlite3
import time
from contextlib import closing
from typing import Any

from ledger.queues import Payment
from ledger.settings import DATA

SCHEMA = """
CREATE TABLE IF NOT EXISTS payments (
    tenant TEXT, id TEXT, account INTEGER, cents INTEGER, PRIMARY KEY (tenant, id)
)
"""
SECONDS_PER_BALANCE = 0.5  # makes a report slow enough to watch


def execute(statement: str, *values: object) -> list[Any]:
    with closing(sqlite3.connect(DATA / "books.db", timeout=20)) as database, database:
        database.execute(SCHEMA)
        return database.execute(statement, values).fetchall()


def record(payment: Payment) -> None:
    """Stores the payment, unless its tenant already has one with that id."""
    row = (payment.tenant, payment.id, payment.account, payment.cents)
    execute("INSERT INTO payments VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING", *row)


def accounts(tenant: str) -> list[int]:
    rows = execute("SELECT DISTINCT account FROM payments WHERE tenant = ? ORDER BY 1", tenant)
    return [account for (account,) in rows]


def balance(tenant: str, account: int) -> int:
    time.sleep(SECONDS_PER_BALANCE)
    query = "SELECT sum(cents) FROM payments WHERE tenant = ? AND account = ?"
    return execute(query, tenant, account)[0][0]
