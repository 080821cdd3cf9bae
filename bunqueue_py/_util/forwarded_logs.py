"""Logs the records that a keeper has sent to its parent, or has saved in the file."""

from __future__ import annotations

from typing import Any

from bunqueue_py._util.loggers import get_logger, handle_logging_error


def log_record_of_other_process(attributes: dict[str, Any]) -> None:
    """Passes a record with these attributes to the handlers of this process."""
    try:
        logger = get_logger(attributes["name"]).logger
        if not logger.isEnabledFor(attributes["levelno"]):
            return
        # `logging.makeLogRecord` would call the application's record factory with empty values.
        record = logger.makeRecord(
            logger.name,
            attributes["levelno"],
            attributes["pathname"],
            attributes["lineno"],
            attributes["msg"],
            tuple(attributes.get("args") or ()),
            None,
            attributes["funcName"],
        )
        # The factory may have changed the message, for example to remove secrets.
        vars(record).update(attributes, msg=record.msg, args=record.args)
        logger.handle(record)
    except BaseException as error:
        handle_logging_error(error)
