"""Proxies that cut or delay the links of a local cluster, without root."""
