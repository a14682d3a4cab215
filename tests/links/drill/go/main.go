// Runs the drill's franz-go clients; ../README.md describes the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	interval       = 200 * time.Millisecond
	keys           = 8
	commitInterval = time.Second
)

type session struct {
	id, kind, topic, group, bootstrap string
	stop                              context.Context
}

func main() {
	stops := map[string]context.CancelFunc{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		if words[0] == "open" {
			stop, cancel := context.WithCancel(context.Background())
			stops[words[1]] = cancel
			go session{words[1], words[2], words[3], words[4], words[5], stop}.run()
		} else {
			stops[words[1]]()
		}
	}
}

func (s session) emit(event string, fields ...any) {
	line := fmt.Sprintln(append([]any{event, s.id}, fields...)...)
	fmt.Println(strings.ReplaceAll(strings.TrimSpace(line), "\n", " "))
}

func (s session) client() string {
	name, _, _ := strings.Cut(s.id, "#")
	return name
}

func (s session) run() {
	sent := 0
	if s.kind == "plain" || s.kind == "idempotent" {
		sent = s.produce()
	} else {
		s.consume()
	}
	s.emit("closed", sent)
}

func (s session) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(strings.Split(s.bootstrap, ",")...),
		kgo.ClientID(s.client()),
		// By default, a broker that is killed during a handshake looks like a TLS mismatch.
		kgo.AlwaysRetryEOF(),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
			return time.Now().Format("15:04:05.000 ") + s.id + " "
		})),
	)...)
	if err != nil {
		panic(err)
	}
	return client
}

func (s session) produce() (sent int) {
	options := []kgo.Opt{kgo.DefaultProduceTopic(s.topic)}
	if s.kind == "plain" {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client := s.connect(options...)
	defer client.Close()
	for ; s.stop.Err() == nil; sent++ {
		sequence, start := sent, time.Now()
		record := kgo.KeyStringRecord(
			fmt.Sprintf("%s:%d", s.client(), sequence%keys), fmt.Sprintf("%s:%d", s.id, sequence))
		record.Headers = []kgo.RecordHeader{{Key: "library", Value: []byte("franz-go")}}
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			if err != nil {
				s.emit("error", err)
			} else {
				s.emit("acked", sequence, record.Partition, record.Offset, time.Since(start).Milliseconds())
			}
		})
		time.Sleep(interval)
	}
	if err := client.Flush(context.Background()); err != nil {
		s.emit("error", err)
	}
	return sent
}

func (s session) consume() {
	options := []kgo.Opt{
		kgo.ConsumerGroup(s.group),
		kgo.ConsumeTopics(s.topic),
		kgo.ConsumeResetOffset(kgo.NoResetOffset().AtCommitted()),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(20 * time.Second),
		kgo.HeartbeatInterval(time.Second),
	}
	if s.kind == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	client := s.connect(options...)
	defer client.CloseAllowingRebalance()
	for ; s.stop.Err() == nil; time.Sleep(commitInterval) {
		fetches := client.PollFetches(s.stop)
		fetches.EachError(func(_ string, _ int32, err error) {
			var rejoining *kgo.ErrGroupSession
			if errors.As(err, &rejoining) {
				s.emit("retry", err)
			} else if !errors.Is(err, context.Canceled) {
				s.emit("error", err)
			}
		})
		records := fetches.Records()
		err := client.CommitRecords(context.Background(), records...)
		if err != nil && isTransient(err) {
			s.emit("retry", "commit:", err)
		} else if err != nil {
			s.emit("error", "commit:", err)
		}
		for _, record := range records {
			s.emit("read", record.Partition, record.Offset, string(record.Value), err == nil)
		}
		client.AllowRebalance()
	}
}

// isTransient reports whether a commit failed because of a rebalance or an unavailable coordinator.
func isTransient(err error) bool {
	var response *kerr.Error
	if !errors.As(err, &response) {
		return true
	}
	switch response {
	case kerr.RebalanceInProgress, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.StaleMemberEpoch:
		return true
	}
	return response.Retriable
}
