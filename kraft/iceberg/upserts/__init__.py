"""Keeps one row for each key, for compacted topics and for Debezium's change events.

    identity    decodes keys, so that a row keeps its identity when the key's encoding changes
    versions    finds the replaced versions of rows, in bounded memory
    unchanged   fills in the large values that PostgreSQL leaves out of an update
    source      what a table remembers about its source between commits, and the resulting warnings
    applying    applies the changes of one draft to its files

docs/design/upserts.md explains the rules.
"""
