// Command franz-go runs all steps with franz-go and kadm. interop/README.md describes the output.
package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// testbed holds the cluster under test, and creates its clients.
type testbed struct {
	*target
	client *kgo.Client
	admin  *kadm.Client
}

func main() {
	if file, secure := casesFile(); secure {
		walkCases(file, "github.com/twmb/franz-go", reporter{errorName}, attempt)
		return
	}
	tb := &testbed{target: commandLine()}
	report := reporter{errorName}
	report.library("github.com/twmb/franz-go")
	tb.client = tb.connect()
	defer tb.client.Close()
	tb.admin = kadm.NewClient(tb.client)
	walkRecords(tb, report)
	walkGroups(tb, report)
	walkTransactions(tb, report)
	walkTopics(tb, report)
	walkAdministration(tb, report)
	walkShares(tb, report)
}

func errorName(err error) string {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Message
	}
	// The library has no error type for a request that ApiVersions lacks, only this text.
	if strings.Contains(err.Error(), "broker is too old") {
		return kerr.UnsupportedVersion.Message
	}
	return ""
}

func (tb *testbed) connect(more ...kgo.Opt) *kgo.Client {
	options := append([]kgo.Opt{
		kgo.SeedBrokers(tb.bootstrap...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.RetryTimeout(20 * time.Second),
		kgo.MetadataMinAge(100 * time.Millisecond),
	}, more...)
	client, err := kgo.NewClient(options...)
	if err != nil {
		panic(err)
	}
	return client
}

// topic creates a topic that no other step uses, and waits until the brokers name its leaders.
func (tb *testbed) topic(ctx context.Context, what string, partitions int32) (string, error) {
	name := tb.unused(what)
	if _, err := tb.admin.CreateTopic(ctx, partitions, int16(tb.replication), nil, name); err != nil {
		return "", err
	}
	return name, until(ctx, "the topic's leaders", func() (bool, error) {
		found, err := tb.admin.ListTopics(ctx, name)
		return err == nil && found.Error() == nil && len(found[name].Partitions) == int(partitions), nil
	})
}

// fill writes values v<first>, … round-robin to the topic's partitions.
func (tb *testbed) fill(ctx context.Context, topic string, partitions, first, count int) error {
	var records []*kgo.Record
	for number := first; number < first+count; number++ {
		records = append(records, &kgo.Record{
			Topic: topic, Partition: int32(number % partitions), Value: []byte(value(number)),
		})
	}
	return tb.client.ProduceSync(ctx, records...).FirstErr()
}

// read reads these partitions from the beginning, and expects exactly count records.
func (tb *testbed) read(ctx context.Context, topic string, partitions, count int, more ...kgo.Opt) ([]*kgo.Record, error) {
	from := map[int32]kgo.Offset{}
	for index := range partitions {
		from[int32(index)] = kgo.NewOffset().AtStart()
	}
	client := tb.connect(append(more, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))...)
	defer client.Close()
	return poll(ctx, client, count, 300*time.Millisecond)
}

// poll reads the given number of records, and checks that no further record follows.
func poll(ctx context.Context, client *kgo.Client, count int, after time.Duration) ([]*kgo.Record, error) {
	var found []*kgo.Record
	bounded, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for len(found) < count {
		fetches := client.PollFetches(bounded)
		if bounded.Err() != nil {
			return nil, failed("only %d of %d records came", len(found), count)
		}
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		found = append(found, fetches.Records()...)
	}
	brief, done := context.WithTimeout(ctx, after)
	defer done()
	found = append(found, client.PollFetches(brief).Records()...)
	return found, equal(len(found), count, "the number of records")
}

func values(records []*kgo.Record) string {
	var all []string
	for _, each := range records {
		all = append(all, string(each.Value))
	}
	return strings.Join(all, " ")
}
