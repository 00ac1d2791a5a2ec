"""The administration of any Kafka: typed operations, and the console on top of them.

`operations` turns Kafka's protocol into frozen structs. A silent broker leaves a marked gap. Resets, replays,
copies and reassignments are planned, then applied. In `console`, one table of typed routes gives validation,
permissions and OpenAPI. The console connects with its user's credentials, so the brokers decide.
"""
