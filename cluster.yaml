# A Ray cluster of machines that are there: `ray up cluster.yaml`, then `ray job submit`.
# docs/guides/clusters.md explains it.
# Replace the addresses (192.0.2.0/24 is for examples) and the user. All machines are one trust domain.

cluster_name: gridaccord

provider:
  type: local
  head_ip: 192.0.2.10
  worker_ips: [192.0.2.11, 192.0.2.12, 192.0.2.13]

# `ray up` copies this private key to the head, which logs in to the workers with it. Use a key for this cluster alone.
auth:
  ssh_user: gridaccord
  ssh_private_key: ~/.ssh/id_ed25519

# All workers of the list; of machines that are there none is started or ended as demand changes.
min_workers: 3
max_workers: 3
upscaling_speed: 1.0
idle_timeout_minutes: 5

# The token is what a process must know to talk to the cluster: `ray get-auth-token --generate` on this machine makes it.
file_mounts:
  ~/.ray/auth_token: ~/.ray/auth_token
  ~/gridaccord: .

# The slash matters: without it, `results` would also drop the package gridaccord/results.
rsync_exclude: [/.git, /.venv, /results, /build, __pycache__, ".*_cache"]

# On every machine, at each `ray up`: Python and make are all it takes.
# `ray down` runs a bare `ray stop`, so the environment must be on PATH.
setup_commands:
  - make -C ~/gridaccord .venv/.ready
  - >-
    grep -qs gridaccord/.venv/bin ~/.bashrc ||
    printf '\n%s\n' 'export PATH="$HOME/gridaccord/.venv/bin:$PATH"' >>~/.bashrc

# For `ray job submit`, which ends at a server on the head: the same version of Ray, with what that server needs.
head_setup_commands:
  - ~/gridaccord/.venv/bin/python -m ensurepip --default-pip
  - >-
    ~/gridaccord/.venv/bin/python -m pip install --quiet
    "ray[default]==$(~/gridaccord/.venv/bin/python -c 'import ray; print(ray.__version__)')"

# Ports are fixed so that a firewall can name them.
# With Ray's second autoscaler, one listed worker never starts. Without an empty URL, Ray reports that reports are off.
# The health checks give up a silent machine after about ten seconds.
head_start_ray_commands:
  - ~/gridaccord/.venv/bin/ray stop
  - >-
    ulimit -n 65536;
    RAY_AUTH_MODE=token RAY_enable_autoscaler_v2=0 RAY_USAGE_STATS_ENABLED=0 RAY_USAGE_STATS_REPORT_URL=
    RAY_health_check_period_ms=500 RAY_health_check_timeout_ms=1500 RAY_health_check_failure_threshold=5
    RAY_worker_niceness=0 ~/gridaccord/.venv/bin/ray start --head
    --node-ip-address=192.0.2.10 --port=6379
    --node-manager-port=6380 --object-manager-port=6381 --runtime-env-agent-port=6382
    --min-worker-port=10002 --max-worker-port=10999
    --dashboard-host=127.0.0.1 --dashboard-port=8265
    --autoscaling-config=~/ray_bootstrap_config.yaml

# A worker ends a minute after its head. Only its log monitor would stay.
worker_start_ray_commands:
  - ~/gridaccord/.venv/bin/ray stop
  - >-
    ulimit -n 65536;
    RAY_AUTH_MODE=token RAY_USAGE_STATS_ENABLED=0 RAY_worker_niceness=0
    ~/gridaccord/.venv/bin/ray start --address=$RAY_HEAD_IP:6379 --include-log-monitor=false
    --node-manager-port=6380 --object-manager-port=6381 --runtime-env-agent-port=6382
    --min-worker-port=10002 --max-worker-port=10999

# In a cloud, machines are started and ended: in place of `provider`, `auth`, `min_workers` and `max_workers` above
# (AWS; Ray's documentation has the others), and without --node-ip-address in the command of the head.
#
# provider:
#   type: aws
#   region: eu-central-1
#   cache_stopped_nodes: false
#
# auth:
#   ssh_user: ubuntu
#
# max_workers: 3
#
# available_node_types:
#   head:
#     resources: {}
#     node_config: {InstanceType: m7i.large}
#   worker:
#     resources: {}
#     min_workers: 3
#     max_workers: 3
#     node_config: {InstanceType: m7i.large}
#
# head_node_type: head
