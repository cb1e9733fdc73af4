"""The wire contracts: .proto sources and, checked in beside them, the modules protoc generates (`make protos`)."""

from gridaccord_base import aliases

aliases.install()
