"""Code shared by the scripts of several clients."""
