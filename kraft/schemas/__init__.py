"""Avro, Protobuf and JSON Schema: parsing, printing, identity and compatibility. Begin with `schema`.

The SDK, the tools and the registry share this package. Nothing here reads a path or URL that a schema names.
"""
