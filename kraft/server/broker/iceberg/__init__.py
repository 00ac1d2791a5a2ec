"""A broker's share of Iceberg tables. docs/iceberg.md is the manual.

    iceberg     the place in the broker's list, which loads the rest for the cluster's first table
    settings    a topic's keys that shape its rows
    tables      each table's pointer and writer; holds retention for the table
    service     answers commands, and passes flushes and problems between the brokers
    lifecycle   begins the tables of new topics, and reports those that are in another bucket

`kraft.server.iceberg` has the writer's process and the REST catalog.
"""
