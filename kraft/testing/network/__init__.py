"""Proxies that disconnect or delay the links of a local cluster, without root."""
