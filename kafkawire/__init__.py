"""Kafka's wire protocol and record batches, without I/O."""

from kafkawire.moved_modules import keep_importable, keep_names

_MOVED = {
    "batch_builder": "batches.builder",
    "batch_header": "batches.header",
    "batch_reader": "batches.reader",
    "batch_rewriter": "batches.rewriter",
    "control_records": "batches.control_records",
    "unpacking": "batches.unpacking",
    "primitives": "codec.primitives",
    "varints": "codec.varints",
    "reader": "codec.reader",
    "client_messages": "frequent.client_messages",
    "client_versions": "frequent.client_versions",
    "endpoints": "frequent.endpoints",
    "fetch_client": "frequent.fetch_client",
    "fetch_request": "frequent.fetch_request",
    "fetch_response": "frequent.fetch_response",
    "group_client": "frequent.group_client",
    "group_traffic": "frequent.group_traffic",
    "metadata_client": "frequent.metadata_client",
    "produce_client": "frequent.produce_client",
    "produce_request": "frequent.produce_request",
    "produce_response": "frequent.produce_response",
    "transaction_client": "frequent.transaction_client",
    "admin_messages": "versions.admin",
    "features": "versions.features",
    "group_messages": "versions.groups",
    "transaction_messages": "versions.transactions",
    "offset_positions": "versions.offset_positions",
}
"""Released module names, and the modules that they import."""

_RENAMED = {"Reader": "FieldReader", "Record": "DecodedRecord"}
"""Deprecated names, and the names that replace them."""

keep_names(__name__, _RENAMED)
keep_importable({f"{__name__}.{old}": f"{__name__}.{new}" for old, new in _MOVED.items()})
