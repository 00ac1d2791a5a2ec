"""Each option gives the same result for a value and for its text, as the environment has it."""

import inspect
import re
from collections.abc import Collection, Mapping
from datetime import timedelta
from typing import Annotated, Literal, get_args, get_origin

import pytest
from kombu import Connection

import kraft
from kraft.celery import options as celery
from kraft.django import options as django
from kraft.sdk.flows.durations import seconds
from kraft.sdk.settings import ClientSettings, parse_settings
from kraft.sdk.settings.from_text import declared_types
from kraft.testing.real.layout import ClusterKeywords, checked_layout
from kraft.testing.virtual.histories import SimulationKeywords, simulated
from tests.docs.snippets import ROOT

OF_GROUP = {name: declared_types(kraft.QueueOptions)[name] for name in celery._OF_GROUP}
NUMBERS = {"max_message_bytes": 2048}
"""Options whose range lacks the usual sample."""


def of_client(**options):
    return parse_settings("a:1", options)


def of_reader(**options):
    reader = kraft.connect("a:1").topic("t").read(**options)
    own = {
        name: value for name, value in reader.options.items() if name not in declared_types(ClientSettings)
    }
    return reader.settings, own


def of_queue(**options):
    feed = kraft.connect("a:1").topic("t").queue("q", **options)._feed
    own = {name: value for name, value in feed._options.items() if name not in declared_types(ClientSettings)}
    return feed.settings, own


def of_celery(**options):
    return celery.options_of(Connection("kraft://a:1", transport_options=options))


def of_django(**options):
    return django.checked_options("default", {"bootstrap_servers": "a:1", **options})


def of_test_kit(**options):
    return checked_layout(**{"brokers": 1, "controllers": 1, "config": None, "host": "a"} | options)


def of_simulation(**options):
    found = inspect.getclosurevars(simulated(**options)).nonlocals
    return found["options"], found["histories"], found["seed"]


OWNERS = {
    of_client: declared_types(ClientSettings),
    of_reader: declared_types(kraft.ReadOptions),
    of_queue: declared_types(kraft.QueueOptions),
    of_celery: {**declared_types(celery.OwnOptions), **OF_GROUP},
    of_django: {**declared_types(django.OwnOptions), **OF_GROUP},
    of_simulation: declared_types(SimulationKeywords),
    of_test_kit: declared_types(ClusterKeywords),
}


def spellings(name, kind):
    """Texts for an option, each with its value. Names, paths, functions and objects have none."""
    members = [kind] if get_origin(kind) in (None, Annotated, Literal) else [kind, *get_args(kind)]
    members = [get_args(each)[0] if get_origin(each) is Annotated else each for each in members]
    if get_origin(kind) in (Mapping, dict) or any(get_origin(each) is Mapping for each in members):
        return {"a=b, c=d": {"a": "b", "c": "d"}, '{"a": "b"}': {"a": "b"}}
    if name == "faults":
        return {"node-crash, Node-Pause": ["node-crash", "node-pause"]}
    if isinstance(get_origin(kind), type) and issubclass(get_origin(kind), Collection):
        return {"0,3": [0, 3], "[0, 3]": [0, 3], "3": [3]}
    if timedelta in members:
        return {"90": 90, "1m30s": 90, "7500ms": 7.5, " 2 minutes ": 120}
    if name == "ack_emulation":
        return {"True": True}
    if bool in members:
        return {
            "false": False,
            "False": False,
            "0": False,
            "no": False,
            "off ": False,
            "TRUE": True,
            "1": True,
        }
    if name.endswith("_ms"):
        return {"5000": 5000, "5s": 5000}
    if int in members or float in members:
        number = NUMBERS.get(name, 3)
        return {f"{number}": number, f" {number}\n": number}
    return {}


TYPED = [
    pytest.param(owner, name, texts, id=f"{owner.__name__}-{name}")
    for owner, kinds in OWNERS.items()
    for name, kind in kinds.items()
    if (texts := spellings(name, kind))
]


@pytest.mark.parametrize(("owner", "name", "texts"), TYPED)
def test_text_is_understood_or_refused(owner, name, texts) -> None:
    for text, value in texts.items():
        assert owner(**{name: text}) == owner(**{name: value}), text
    assert owner(**{name: ""}) == owner()
    with pytest.raises(ValueError, match=rf"^{name}\b.* (Pass|Expected) "):
        owner(**{name: "plenty"})


@pytest.mark.parametrize(
    ("page", "owner"),
    [("celery-settings.md", of_celery), ("django-settings.md", of_django)],
    ids=["celery", "django"],
)
def test_each_documented_option_has_a_declared_type(page, owner) -> None:
    text = (ROOT / "docs/sdk" / page).read_text(encoding="utf-8")
    table = text.partition("| option | default | meaning |")[2].partition("\n\n")[0]
    names = {name for cell in re.findall(r"(?m)^\|(.*?)\|", table) for name in re.findall(r"`(\w+)`", cell)}
    assert {"attempts"} <= names <= OWNERS[owner].keys()


def test_a_choice_has_any_case() -> None:
    assert of_queue(order=" Strict", start="LATEST") == of_queue(order="strict", start="latest")
    with pytest.raises(kraft.UsageError, match="one of earliest, latest, or seconds"):
        of_queue(start="first")


def test_arguments_are_read_as_options_are() -> None:
    assert seconds("timeout", "1m") == seconds("timeout", "60") == 60
    assert not kraft.connect("a:1", lazy="false").runtime.is_lazy
    for wrong in ("6M", "-1", "nan", ""):
        with pytest.raises(kraft.UsageError, match="timeout="):
            seconds("timeout", wrong)


def test_the_query_of_celerys_url_is_text() -> None:
    assert celery.options_of(Connection("kraft://a:1?ssl=false")) == of_celery()
    assert celery.options_of(Connection("kraft://a:1?ssl=true")).settings["security_protocol"] == "SSL"


def test_text_that_kombu_would_read_is_refused() -> None:
    with pytest.raises(kraft.SettingsError, match="max_retries='3' is wrong"):
        of_celery(max_retries="3")
