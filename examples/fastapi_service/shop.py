"""Takes orders over HTTP, and writes their receipts in the background: `uvicorn shop:app`."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

import kraft


class Order(BaseModel):
    id: str
    cents: int


k = kraft.connect(
    os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092"), lazy=True, client_id="shop", close_timeout_ms=5000
)
orders = k.topic("orders", value=Order, key=str)
receipts = k.topic("receipts", value=str)
SEND_TIMEOUT = float(os.environ.get("SEND_TIMEOUT", "10"))


async def write_receipt(record: kraft.Record[str, Order]) -> None:
    await receipts.send(f"{record.value.id}: {record.value.cents / 100:.2f} EUR")


def shut_down(_: Exception) -> None:
    """End the process gracefully, so that its supervisor starts a new process."""
    signal.raise_signal(signal.SIGTERM)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    records = orders.read(group="receipts", retries=3, wait_for_topics=True)
    async with k, records.handle_in_background(write_receipt, concurrency=16, on_failure=shut_down):
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/orders", status_code=202)
async def take_order(order: Order) -> None:
    await orders.send(order, key=order.id, timeout=SEND_TIMEOUT)


@app.get("/ready")
async def ready() -> JSONResponse:
    health = await k.health()
    return JSONResponse(health.as_dict(), 200 if health else 503)


@app.exception_handler(kraft.KafkaError)
async def unavailable(_: Request, error: kraft.KafkaError) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, 503)
