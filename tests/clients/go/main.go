// Prints the first records of a topic's first partition as KEY=VALUE lines:
//
//	reader franz-go|sarama|kafka-go BOOTSTRAP TOPIC COUNT read_committed|read_uncommitted
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A reader returns the next key and value.
type reader func() ([]byte, []byte)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func franzGo(bootstrap, topic string, committed bool) reader {
	level := kgo.ReadUncommitted()
	if committed {
		level = kgo.ReadCommitted()
	}
	client := must(kgo.NewClient(
		kgo.SeedBrokers(bootstrap), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level)))
	return func() ([]byte, []byte) {
		for {
			fetches := client.PollRecords(context.Background(), 1)
			for _, record := range must(fetches.Records(), fetches.Err()) {
				return record.Key, record.Value
			}
		}
	}
}

func ibmSarama(bootstrap, topic string, committed bool) reader {
	config := sarama.NewConfig()
	if committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer := must(sarama.NewConsumer([]string{bootstrap}, config))
	partition := must(consumer.ConsumePartition(topic, 0, sarama.OffsetOldest))
	return func() ([]byte, []byte) {
		message := <-partition.Messages()
		return message.Key, message.Value
	}
}

func kafkaGo(bootstrap, topic string, committed bool) reader {
	config := kafka.ReaderConfig{Brokers: []string{bootstrap}, Topic: topic}
	if committed {
		config.IsolationLevel = kafka.ReadCommitted
	}
	client := kafka.NewReader(config)
	return func() ([]byte, []byte) {
		for {
			// This library returns transaction markers too. Their keys begin with a zero.
			if message := must(client.ReadMessage(context.Background())); message.Key[0] != 0 {
				return message.Key, message.Value
			}
		}
	}
}

func main() {
	open := map[string]func(string, string, bool) reader{
		"franz-go": franzGo, "sarama": ibmSarama, "kafka-go": kafkaGo,
	}[os.Args[1]]
	next := open(os.Args[2], os.Args[3], os.Args[5] == "read_committed")
	for range must(strconv.Atoi(os.Args[4])) {
		key, value := next()
		fmt.Printf("%s=%s\n", key, value)
	}
}
