"""Decodes arrays of stored values to typed columns, for `to_arrow`, Iceberg tables and `kraft sql`.

Each format has a reference decoder, which takes one value at a time, and a fast decoder for whole arrays. A
fast decoder only ever succeeds or gives up: the reference decoder alone decides that a value is bad.
"""
