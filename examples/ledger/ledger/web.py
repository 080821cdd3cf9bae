"""The web server: `gunicorn --workers 2 --threads 8 'ledger.web:create_app()'`."""

from flask import Flask, abort, request

from bunqueue_py import QueueManager
from ledger.queues import Payment, Queues, open_manager
from ledger.settings import BANK_LIMITS


def create_app(manager: QueueManager | None = None) -> Flask:
    queues = Queues(manager or open_manager())
    app = Flask(__name__)

    @app.before_request
    def check_tenant():
        # The example has no login. Check here that the user belongs to the tenant.
        if (request.view_args or {}).get("tenant") not in BANK_LIMITS:
            abort(404)

    @app.get("/<tenant>/")
    def show_page(tenant):
        return app.send_static_file("report.html")

    @app.put("/<tenant>/accounts/<int(max=999999999):account>/payments/<payment_id>")
    def add_payment(tenant, account, payment_id):
        # An invalid payment must be refused here. As a dead letter, it would hold its account.
        cents = request.form.get("cents", type=int)
        if cents is None or abs(cents) > 10**12:
            abort(400)
        queues.add_payment(Payment(tenant, payment_id, account, cents))
        return "", 202

    @app.post("/<tenant>/report")
    def start_report(tenant):
        queues.add_report(tenant)
        return "", 202

    @app.get("/<tenant>/report")
    def show_report(tenant):
        job = queues.reports.get_job(custom_id=tenant) or abort(404)
        return {
            "state": job.state,
            "progress": job.progress,
            "message": job.progress_message,
            "balances": job.return_value,
        }

    return app
