"""Celery tasks on a Kafka cluster. Only the broker's URL names kraft-node.

celery -A invoices worker --queues celery,mail      # in this folder
python invoices.py
"""
# mypy: allow-untyped-decorators

import os

from celery import Celery, Task

servers = os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092").split(",")
app = Celery("invoices", broker=";".join(f"kraft://{each}" for each in servers), backend="rpc://")
app.conf.update(
    task_acks_late=True,  # a task returns if its worker dies
    task_reject_on_worker_lost=True,  # and also if only the pool's process dies
    task_routes={"mail": {"queue": "mail"}},
)


@app.task(name="total")
def total(cents: list[int]) -> str:
    return f"{sum(cents) / 100:.2f}"


@app.task(name="mail", bind=True)
def mail(task: Task, amount: str) -> str:
    if not task.request.retries:  # stands for a mail server that is down
        raise task.retry(countdown=1)
    return f"mailed an invoice of {amount} in attempt {task.request.retries + 1}"


if __name__ == "__main__":
    amount = total.delay([1250, 399]).get(timeout=120)
    print(mail.delay(amount).get(timeout=120))
