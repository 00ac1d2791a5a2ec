"""`kraft top`: live views of a cluster in a terminal."""
