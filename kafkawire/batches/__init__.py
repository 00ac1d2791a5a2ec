"""Record batches of format 2: building, reading and rewriting."""
