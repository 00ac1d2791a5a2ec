"""A command's input and output: streams, tables, documents and progress bars."""
