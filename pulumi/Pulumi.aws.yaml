# Three brokers in three availability zones. Copy this file for your own stack, then set
# `ssh_public_key` and the CIDRs that may connect. New instances get the latest AMI of the `image`
# family and keep it. Instances and volumes are protected from deletion: list a node under `retired`
# before you remove it.
config:
  aws:region: eu-central-1
  headrace:target: aws
  headrace:name: hr
  headrace:nodes:
    a1: {zone: a}
    b1: {zone: b}
    c1: {zone: c}
  headrace:security: true
  headrace:open_ports: false
  headrace:aws:
    vpc_cidr: 10.40.0.0/16
    image: debian-12
    keep_addresses: true
    ssh_public_key: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPutYourOwnPublicKeyHereBeforeTheFirstUpXX
    instance_type: m7i.xlarge
    client_cidrs: [10.40.0.0/16]
    operator_cidrs: [10.40.0.0/16]
    data_volume: {size_gib: 200, iops: 3000, throughput_mib: 125}
    # Back up all topics to a new S3 bucket, which `pulumi destroy` keeps:
    # bucket: {create: true}
    retired: []
