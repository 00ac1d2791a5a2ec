"""An app with its results in a database, in the set-ups of docs/sdk/celery.md. As a program, runs chords."""

import os

from celery import Celery, chord

from tests.waiting import PATIENCE

DATABASE = os.environ["CHORDS_DATABASE"]
ON_DJANGO = os.environ["CHORDS_BACKEND"] == "django"

if ON_DJANGO:
    import django
    from django.conf import settings

    # SQLite lets a transaction wait for the write lock only if the transaction begins with that lock.
    options = {"timeout": PATIENCE, "transaction_mode": "IMMEDIATE"}
    settings.configure(
        INSTALLED_APPS=["django_celery_results"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": DATABASE, "OPTIONS": options}},
    )
    django.setup()

app = Celery(
    "chords",
    broker=os.environ["CHORDS_BROKER"],
    backend="django-db" if ON_DJANGO else f"db+sqlite:///{DATABASE}?timeout={PATIENCE}",
)
app.conf.task_acks_late = True


@app.task(name="invert")
def invert(number: float) -> float:
    return 1 / number


@app.task(name="total")
def total(numbers: list[float]) -> float:
    return sum(numbers)


if __name__ == "__main__":
    if ON_DJANGO:
        from django.core.management import call_command

        call_command("migrate", verbosity=0)
    good = (chord([invert.s(each) for each in (1, 2, 4, 4)], total.s()) | invert.s()).delay()
    bad = chord([invert.s(1), invert.s(0)], total.s()).delay()
    print(good.state, flush=True)  # SQLAlchemy's tables exist now
    print(good.get(PATIENCE, interval=0.05))
    print(type(bad.get(PATIENCE, interval=0.05, propagate=False)).__name__)
