// The suite with Sarama. benchmarks/suites/__init__.py describes the tests.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
)

var values = strings.Split("0123456789", "")

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func write(name string, isTransactional bool) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	if isTransactional { // Sarama refuses a transactional id without the other three settings
		config.Producer.Transaction.ID = name
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	producer := must(sarama.NewSyncProducer(os.Args[1:2], config))
	if isTransactional {
		check(producer.BeginTxn())
	}
	var messages []*sarama.ProducerMessage
	for _, value := range values {
		messages = append(messages, &sarama.ProducerMessage{Topic: name, Value: sarama.StringEncoder(value)})
	}
	check(producer.SendMessages(messages))
	if isTransactional {
		check(producer.CommitTxn())
	}
	check(producer.Close())
}

// A member of a group, which reports each of its sessions and each value.
type member struct {
	sessions chan sarama.ConsumerGroupSession
	values   chan string
	close    func()
}

func (m member) Setup(session sarama.ConsumerGroupSession) error {
	m.sessions <- session
	return nil
}

func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, isOpen := <-claim.Messages():
			if !isOpen {
				return nil
			}
			session.MarkMessage(message, "")
			m.values <- string(message.Value)
		case <-session.Context().Done():
			return nil
		}
	}
}

func join(name string) member {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must(sarama.NewConsumerGroup(os.Args[1:2], name, config))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	m := member{make(chan sarama.ConsumerGroupSession, 100), make(chan string, 100), func() {
		cancel()
		<-ended
		check(group.Close())
	}}
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			if err := group.Consume(ctx, []string{name}, m); ctx.Err() == nil {
				check(err)
			}
		}
	}()
	return m
}

func read(name string, commits bool, members int32) {
	first := join(name)
	defer first.close()
	var got []string
	for range values {
		got = append(got, <-first.values)
	}
	if slices.Sort(got); !slices.Equal(got, values) {
		log.Fatal(name, " read ", got)
	}
	if commits {
		(<-first.sessions).Commit()
	}
	if members > 1 {
		second := join(name)
		<-second.sessions
		second.close()
	}
}

func main() {
	admin := must(sarama.NewClusterAdmin(os.Args[1:2], sarama.NewConfig()))
	for number := 1; number <= must(strconv.Atoi(os.Args[2])); number++ {
		name, members := fmt.Sprint("test-", number), int32(1)
		if number%25 == 0 {
			members = 2
		}
		check(admin.CreateTopic(name, &sarama.TopicDetail{NumPartitions: members, ReplicationFactor: 1}, false))
		write(name, number%10 == 0)
		read(name, number%5 == 0, members)
		check(admin.DeleteTopic(name))
	}
	check(admin.Close())
}
