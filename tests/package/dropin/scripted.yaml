---
# Start scripts for bitnami/kafka and confluentinc/cp-kafka.
services:
  bitnami:
    image: ${IMAGE}
    user: "1001"
    ports: ["127.0.0.1:${PORT}:9094"]
    volumes: ["data:/bitnami"]
    environment: &environment
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,SASL_PLAINTEXT://localhost:${PORT}
      KAFKA_LISTENERS: PLAINTEXT://:9092,SASL_PLAINTEXT://:9094
      KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/jaas.conf
    entrypoint:
      - bash
      - -ec
      - |
        echo 'KafkaServer { M required user_ann="a"; };' >/opt/bitnami/kafka/config/jaas.conf
        exec /entrypoint.sh /run.sh
    healthcheck:
      test: kafka-metadata-quorum.sh --bootstrap-server localhost:9092 describe --status
  confluent:
    image: ${IMAGE}
    ports: ["127.0.0.1:${PORT}:9094"]
    environment: *environment
    entrypoint:
      - bash
      - -ec
      - |
        echo "kafka-storage format -c /etc/kafka/kafka.properties -t $$(kafka-storage random-uuid)" \
          "--add-scram 'SCRAM-SHA-256=[name=ann,password=a]'" >>/etc/confluent/docker/ensure
        exec /etc/confluent/docker/run
    healthcheck:
      test: cub kafka-ready -b localhost:9092 1 20
volumes:
  data: {}
