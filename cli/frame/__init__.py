"""The parts that all commands share: declaration, options, connection, help and completion."""
