"""Counts the views of each page with faust-streaming, until Ctrl-C: `python page_views.py worker`."""

import os

import faust


class View(faust.Record):
    page: str


def create_app(servers: str, data_directory: str = "page-views-data") -> faust.App:
    app = faust.App(
        "page-views",
        broker=[f"kafka://{server}" for server in servers.split(",")],
        datadir=data_directory,
        topic_partitions=1,
        web_enabled=False,
    )
    counts = app.Table("counts", default=int)
    totals = app.topic("totals")

    @app.agent(app.topic("views", value_type=View))
    async def count(views: faust.StreamT[View]) -> None:
        async for view in views:
            counts[view.page] += 1
            await totals.send(value={view.page: counts[view.page]})

    return app


if __name__ == "__main__":
    create_app(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")).main()
