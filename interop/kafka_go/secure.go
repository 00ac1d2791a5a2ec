package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func mechanism(c secureCase) (sasl.Mechanism, error) {
	switch c["mechanism"] {
	case "PLAIN":
		return plain.Mechanism{Username: c["username"], Password: c["password"]}, nil
	case "SCRAM-SHA-256":
		return scram.Mechanism(scram.SHA256, c["username"], c["password"])
	case "SCRAM-SHA-512":
		return scram.Mechanism(scram.SHA512, c["username"], c["password"])
	case "OAUTHBEARER":
		return nil, unsupported("the library has no OAUTHBEARER mechanism")
	}
	return nil, nil
}

// attempt runs one case of a secured run.
func attempt(ctx context.Context, c secureCase) error {
	login, err := mechanism(c)
	if err != nil {
		return err
	}
	transport := &kafka.Transport{TLS: c.tls(), SASL: login}
	defer transport.CloseIdleConnections()
	address := kafka.TCP(c["bootstrap"])
	switch c["action"] {
	case "produce":
		writer := &kafka.Writer{
			Addr: address, Topic: c["topic"], Transport: transport, RequiredAcks: kafka.RequireAll, BatchSize: 1,
			AllowAutoTopicCreation: true, // otherwise the library answers from its list of visible topics
		}
		defer writer.Close()
		return writer.WriteMessages(ctx, kafka.Message{Value: []byte(c["value"])})
	case "consume":
		reader := kafka.NewReader(kafka.ReaderConfig{
			Brokers: []string{c["bootstrap"]}, GroupID: c["group"], Topic: c["topic"], MaxWait: 500 * time.Millisecond,
			Dialer: &kafka.Dialer{Timeout: 10 * time.Second, TLS: c.tls(), SASLMechanism: login},
		})
		defer reader.Close()
		message, err := reader.ReadMessage(ctx)
		return firstOf(err, equal(string(message.Value), c["value"], "the value"))
	}
	tb := &testbed{client: &kafka.Client{Addr: address, Transport: transport, Timeout: 10 * time.Second}}
	found, err := tb.metadata(ctx, c["topic"])
	return firstOf(err, equal(len(found.Partitions), 1, "the number of partitions"))
}
