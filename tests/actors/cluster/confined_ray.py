"""The command `ray`, for nodes that contact nothing outside this machine."""

from unittest.mock import patch

from ray.scripts.scripts import main

from actors.cluster.connection import confined_to_machine

if __name__ == "__main__":
    with (
        confined_to_machine(),
        # `ray start --address` refuses to work unless clusters are enabled.
        patch("ray._private.ray_constants.ENABLE_RAY_CLUSTER", True),
        patch("ray._private.services.node_ip_address_from_perspective", return_value="127.0.0.1"),
    ):
        main()
