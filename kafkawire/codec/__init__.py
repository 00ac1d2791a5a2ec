"""The protocol's primitive types, and the codec that is compiled from message declarations."""
