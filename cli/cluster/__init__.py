"""`kraft cluster`: surveys a cluster, diagnoses its problems, and shows both."""
