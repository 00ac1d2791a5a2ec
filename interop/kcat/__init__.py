"""kcat: librdkafka's command line client, as packaged by Debian."""
