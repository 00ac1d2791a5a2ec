"""Writes topics as Iceberg tables, and queries them. Needs the extra `iceberg`; no broker imports this.

    reading     fetches committed records, and notices gaps and truncations
    rows        decodes the records to rows, with the decoders of `kraft.sdk.arrow.decoders`
    columns     lets a table's schema grow, and finds the column for each value
    origins     the field of the records that each column stores
    leftovers   the values that fit no column, as JSON
    arrow_types Iceberg's types in Arrow
    table       one version of a table, and its progress in the topic
    versions    reads and writes the metadata files and manifests of a version
    data_files  writes and reads Parquet files: appends, removals and merges
    fitting     fits rows into a draft's columns, and changes the types of stored columns
    draft       the next version
    upserts     one row for each key
    debezium    opens change events; `connect_json` decodes those that carry their own schema
    statistics  the bounds and counts of a file's columns
    upkeep      decides what to merge and expire
    copying     copies a table into a new bucket, or for a restored topic
    scratch     temporary folders, and the removal of those that killed processes have left
    writer      the rounds of one table
    gathering   a topic's rows for a query: the table, and the records behind it
    defaults    the defaults of the latest schemas, for a query
    views       the SQL that shows each field as one column
    field_usage how a query uses each field
    text_fields reads texts as numbers or times where a query needs that
    doubts      the reasons to doubt the fields that a query uses
    moments     the records that a query sees: whole transactions
    statements  splits a script, and finds the topics that a query names
    sql         runs a query of `kraft sql`
    results     a query's result as texts, JSON or Parquet

`kraft.server.iceberg` runs the writers in a child of the broker.
"""
