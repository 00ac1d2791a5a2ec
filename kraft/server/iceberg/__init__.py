"""The process that writes a broker's Iceberg tables, and the REST catalog that serves all tables.

In the broker:

    node_routes     all that a node without tables imports
    supervisor      starts the child, assigns tables to it, and makes its commits
    bridge          leads the child's Kafka connections to the brokers
    catalog, files  the routes below `/iceberg`, with the `tokens` that open them

In the child, which alone imports `kraft.iceberg`:

    child           the program, and its end of the `messages`
    table_rounds    the loop of one table
"""
