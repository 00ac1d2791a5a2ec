// The suite with franz-go. benchmarks/suites/__init__.py describes the tests.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	values = strings.Split("0123456789", "")
	ctx    = context.Background()
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func client(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(os.Args[1]))...))
}

func write(name string, isTransactional bool) {
	options := []kgo.Opt{kgo.DefaultProduceTopic(name)}
	if isTransactional {
		options = append(options, kgo.TransactionalID(name))
	}
	producer := client(options...)
	defer producer.Close()
	if isTransactional {
		check(producer.BeginTransaction())
	}
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, kgo.StringRecord(value))
	}
	check(producer.ProduceSync(ctx, records...).FirstErr())
	if isTransactional {
		check(producer.EndTransaction(ctx, kgo.TryCommit))
	}
}

func read(name string, commits bool, members int32) {
	first := client(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	defer first.Close()
	var got []string
	for len(got) < len(values) {
		fetches := first.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { got = append(got, string(record.Value)) })
	}
	if slices.Sort(got); !slices.Equal(got, values) {
		log.Fatal(name, " read ", got)
	}
	if commits {
		check(first.CommitUncommittedOffsets(ctx))
	}
	if members > 1 {
		assigned, finish := context.WithCancel(ctx)
		onAssigned := kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			if len(added[name]) > 0 {
				finish()
			}
		})
		second := client(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), onAssigned)
		<-assigned.Done()
		second.Close()
	}
}

func main() {
	admin := kadm.NewClient(client())
	defer admin.Close()
	for number := 1; number <= must(strconv.Atoi(os.Args[2])); number++ {
		name, members := fmt.Sprint("test-", number), int32(1)
		if number%25 == 0 {
			members = 2
		}
		must(admin.CreateTopic(ctx, members, 1, nil, name))
		write(name, number%10 == 0)
		read(name, number%5 == 0, members)
		must(admin.DeleteTopic(ctx, name))
	}
}
