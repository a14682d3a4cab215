# Three Linux hosts on this machine. The unauthenticated ports stay open alongside the secured ones,
# because only this machine can reach them. The stack has no secrets and an empty passphrase.
config:
  headrace:target: local
  headrace:name: hr
  headrace:nodes:
    a1: {zone: a, host_number: 11}
    b1: {zone: b, host_number: 12}
    c1: {zone: c, host_number: 13}
  headrace:security: true
  headrace:local:
    subnet: 10.233.64.0/24
encryptionsalt: v1:AVoXJdF6tPE=:v1:o2pmtoep3XYypLe2:VveIRYHsF+kOFhTOhkV4e7lhclHxHQ==
