"""Stores sign-ups, and announces them: `gunicorn --preload --workers 2 signups`."""

import os
import secrets

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

import kraft

k = kraft.sync.connect(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092"), lazy=True, client_id="signups")
signups = k.topic("signups", value=str)
visits = k.topic("visits", value=str)


def sign_up(request: HttpRequest) -> HttpResponse:
    visits.send_soon(request.path)  # does not wait; the worker flushes when it exits
    name = request.POST["name"]
    with connection.cursor() as cursor:
        cursor.execute("create table if not exists signups (name text)")
        cursor.execute("insert into signups values (%s)", [name])
    signups.send(name, timeout=20)
    return HttpResponse("welcome", status=201)


urlpatterns = [path("signups", sign_up)]

settings.configure(
    ROOT_URLCONF=__name__,
    SECRET_KEY=secrets.token_hex(),
    ALLOWED_HOSTS=["localhost", "127.0.0.1"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": "signups.sqlite3",
            "OPTIONS": {"timeout": 20},
        }
    },
)
application = get_wsgi_application()
