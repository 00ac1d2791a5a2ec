"""The consumer instances of Confluent's REST Proxy, version 2.

`service` has a broker's instances and serves their routes. An `instance` runs one of the client's consumers,
and knows which records its caller has got. `formats` turns records into JSON, `offsets` talks to the group's
coordinator, and `bodies` has the requests and responses.
"""
