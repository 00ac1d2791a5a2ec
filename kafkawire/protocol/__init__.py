"""The declaration of each Kafka API: a folder for each subject, a module for each API."""
