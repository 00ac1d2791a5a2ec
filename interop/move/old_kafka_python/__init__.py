"""A program on kafka-python 2.0.2, which is installed in a folder of its own."""
