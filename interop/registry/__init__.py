"""Third-party clients of the schema registry. Each folder is a client, as in interop/README.md."""
