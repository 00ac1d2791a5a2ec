"""Small limits, so that short logs have many segments, objects and pages."""

import pytest

from kraft.server.broker.bucket.upload import uploader
from logstore.remote import spans
from logstore.remote.upload import basis, growth, merging, packing


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(growth, "SEGMENT_BYTES", 320)
    monkeypatch.setattr(packing, "LARGE_BYTES", 200)
    monkeypatch.setattr(merging, "LARGE_BYTES", 200)
    monkeypatch.setattr(packing, "SHARED_BYTES", 400)
    monkeypatch.setattr(spans, "SPANS_PER_PAGE", 3)
    monkeypatch.setattr(basis, "RENEWAL_SLACK", 0)
    monkeypatch.setattr(uploader, "RENEWED_BYTES", 1)
