"""Hand-written codecs of the most frequent requests. They use flat tuples and do not copy records."""
