"""The loops over the records of a batch, as typed Python that mypyc compiles to native code."""
