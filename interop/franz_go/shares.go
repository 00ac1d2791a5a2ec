package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// queue is a share group that starts at the beginning of its topic, which has one partition.
type queue struct {
	*testbed
	group, tasks string
}

// verdicts maps a delivery, as value:count, to its acknowledgement. Other deliveries are accepted.
type verdicts map[string]kgo.AckStatus

func walkShares(tb *testbed, report reporter) {
	step := func(name string, records int, run func(context.Context, queue) error, configs ...string) {
		report.step(name, func(ctx context.Context) (string, error) {
			q, err := newQueue(ctx, tb, records, configs)
			if err != nil {
				return "", err
			}
			return "", run(ctx, q)
		})
	}
	expecting := func(wanted string, given verdicts) func(context.Context, queue) error {
		return func(ctx context.Context, q queue) error { return q.expect(ctx, wanted, given) }
	}
	const shortLock = "share.record.lock.duration.ms=3000"
	step("share_two_members", 1, shareTwoMembers)
	step("share_release", 3, expecting("v0:1 v1:1 v1:2 v2:1", verdicts{"v1:1": kgo.AckRelease}))
	step("share_reject", 3, expecting("v0:1 v1:1 v2:1", verdicts{"v1:1": kgo.AckReject}))
	step("share_delivery_limit", 1, expecting("v0:1 v0:2", verdicts{"v0:1": kgo.AckRelease, "v0:2": kgo.AckRelease}),
		"share.delivery.count.limit=2")
	step("share_close", 1, shareClose)
	step("share_lock_expiry", 1, shareLockExpiry, shortLock)
	step("share_renew", 1, shareRenew, shortLock)
	step("share_record_limit", 10, shareRecordLimit)
	step("share_read_committed", 0, shareReadCommitted, "share.isolation.level=read_committed")
	report.step("share_dead_letter", func(ctx context.Context) (string, error) { return "", shareDeadLetter(ctx, tb) })
	step("share_describe_group", 1, shareDescribeGroup)
	step("share_offsets", 3, shareOffsets)
	step("share_reset_nonempty", 1, func(ctx context.Context, q queue) error {
		return q.holding(ctx, func(*worker, []*kgo.Record) error { return q.reset(ctx, 0) })
	})
}

func newQueue(ctx context.Context, tb *testbed, records int, configs []string) (queue, error) {
	q := queue{testbed: tb, group: tb.unused("queue")}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: 32, ResourceName: q.group}
	for _, each := range append(configs, "share.auto.offset.reset=earliest") {
		name, value, _ := strings.Cut(each, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(ctx, tb.client)
	if err == nil {
		err = kerr.ErrorForCode(response.Resources[0].ErrorCode)
	}
	if err == nil { // a broker that knows the topic knows the configs too
		q.tasks, err = tb.topic(ctx, "tasks", 1)
	}
	if err == nil {
		err = tb.fill(ctx, q.tasks, 1, 0, records)
	}
	return q, err
}

// worker is a member that fetches only when polled, and remembers the first error of an acknowledgement.
type worker struct {
	*kgo.Client
	mutex   sync.Mutex
	refusal error
}

func (q queue) worker(most int32) *worker {
	member := &worker{}
	member.Client = q.connect(kgo.ShareGroup(q.group), kgo.ConsumeTopics(q.tasks), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.ShareMaxRecords(most), kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			member.mutex.Lock()
			defer member.mutex.Unlock()
			if member.refusal == nil {
				member.refusal = results.Error()
			}
		}))
	return member
}

func delivery(record *kgo.Record) string {
	return fmt.Sprintf("%s:%d", record.Value, record.DeliveryCount())
}

// hold waits for the next records, and leaves them unacknowledged.
func (m *worker) hold(ctx context.Context) ([]*kgo.Record, error) {
	for {
		fetches := m.PollFetches(ctx)
		if err := fetches.Err(); err != nil || fetches.NumRecords() > 0 {
			return fetches.Records(), err
		}
	}
}

func (m *worker) settle(ctx context.Context, records []*kgo.Record, given verdicts) error {
	for _, each := range records {
		each.Ack(max(given[delivery(each)], kgo.AckAccept))
	}
	if err := m.FlushAcks(ctx); err != nil {
		return err
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.refusal
}

// holding runs while a new member holds up to three records.
func (q queue) holding(ctx context.Context, run func(*worker, []*kgo.Record) error) error {
	member := q.worker(3)
	defer member.Close()
	held, err := member.hold(ctx)
	if err != nil {
		return err
	}
	time.Sleep(time.Second) // a fetch that the poll has begun ends empty
	return run(member, held)
}

// expect acknowledges deliveries with a new member, and expects exactly the given ones, in any order.
func (q queue) expect(ctx context.Context, wanted string, given verdicts) error {
	member := q.worker(100)
	defer member.Close()
	var seen []*kgo.Record
	for len(seen) < len(strings.Fields(wanted)) {
		records, err := member.hold(ctx)
		if err == nil {
			err = member.settle(ctx, records, given)
		}
		if err != nil {
			return err
		}
		seen = append(seen, records...)
	}
	brief, done := context.WithTimeout(ctx, time.Second)
	defer done()
	var deliveries []string
	for _, each := range append(seen, member.PollFetches(brief).Records()...) {
		deliveries = append(deliveries, delivery(each))
	}
	slices.Sort(deliveries)
	return equal(strings.Join(deliveries, " "), wanted, "the list of deliveries")
}

func (q queue) described(ctx context.Context) (kadm.DescribedShareGroup, error) {
	found, err := q.admin.DescribeShareGroups(ctx, q.group)
	if err == nil {
		err = found.Error()
	}
	return found[q.group], err
}

// reaches waits until the group is empty, and its progress ends as wanted: "start+lag", or "none".
// Kafka stores a new start offset only with a later acknowledgement, so only a reset gives an exact one.
func (q queue) reaches(ctx context.Context, wanted string) error {
	return until(ctx, "an empty group at "+wanted, func() (bool, error) {
		group, err := q.described(ctx)
		if err != nil || len(group.Members) > 0 {
			return false, err
		}
		found, err := q.admin.DescribeShareGroupOffsets(ctx, q.group)
		progress := "none"
		if offset, ok := found[q.group].Offsets.Lookup(q.tasks, 0); ok {
			progress = fmt.Sprintf("%d+%d", offset.StartOffset, offset.Lag)
		}
		return strings.HasSuffix(progress, wanted), err
	})
}

func (q queue) reset(ctx context.Context, at int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(q.tasks, 0, at, -1)
	responses, err := q.admin.AlterShareGroupOffsets(ctx, q.group, offsets)
	if err != nil {
		return err
	}
	return responses.Error()
}

// inTurn runs until the first error.
func inTurn(parts ...func() error) error {
	for _, part := range parts {
		if err := part(); err != nil {
			return err
		}
	}
	return nil
}

func shareTwoMembers(ctx context.Context, q queue) error {
	return q.holding(ctx, func(first *worker, held []*kgo.Record) error {
		return inTurn(
			func() error { return q.fill(ctx, q.tasks, 1, 1, 2) },
			func() error { return q.expect(ctx, "v1:1 v2:1", nil) },
			func() error { return first.settle(ctx, held, nil) },
		)
	})
}

func shareClose(ctx context.Context, q queue) error {
	if err := q.holding(ctx, func(*worker, []*kgo.Record) error { return nil }); err != nil {
		return err
	}
	return q.expect(ctx, "v0:2", nil)
}

func shareLockExpiry(ctx context.Context, q queue) error {
	return q.holding(ctx, func(first *worker, held []*kgo.Record) error {
		return q.holding(ctx, func(_ *worker, again []*kgo.Record) error {
			if err := equal(delivery(again[0]), "v0:2", "the second delivery"); err != nil {
				return err
			}
			return first.settle(ctx, held, nil)
		})
	})
}

func shareRenew(ctx context.Context, q queue) error {
	return q.holding(ctx, func(member *worker, held []*kgo.Record) error {
		for range 8 {
			if err := member.settle(ctx, held, verdicts{"v0:1": kgo.AckRenew}); err != nil {
				return err
			}
			time.Sleep(500 * time.Millisecond)
		}
		return member.settle(ctx, held, nil)
	})
}

func shareRecordLimit(ctx context.Context, q queue) error {
	return q.holding(ctx, func(*worker, []*kgo.Record) error {
		return q.expect(ctx, "v3:1 v4:1 v5:1 v6:1 v7:1 v8:1 v9:1", nil)
	})
}

func shareReadCommitted(ctx context.Context, q queue) error {
	producer := q.connect(kgo.TransactionalID(q.group))
	defer producer.Close()
	send := func(value string) func() error {
		return func() error {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: q.tasks, Value: []byte(value)}).FirstErr()
		}
	}
	return inTurn(
		producer.BeginTransaction, send("aborted"), func() error { return producer.EndTransaction(ctx, kgo.TryAbort) },
		producer.BeginTransaction, send("committed"), func() error { return producer.EndTransaction(ctx, kgo.TryCommit) },
		func() error { return q.expect(ctx, "committed:1", nil) },
	)
}

func shareDeadLetter(ctx context.Context, tb *testbed) error {
	dead := "dlq." + tb.name("dead")
	enabled := map[string]*string{"errors.deadletterqueue.group.enable": new("true")}
	if _, err := tb.admin.CreateTopic(ctx, 1, int16(tb.replication), enabled, dead); err != nil {
		return err
	}
	q, err := newQueue(ctx, tb, 2, []string{"errors.deadletterqueue.topic.name=" + dead, "errors.deadletterqueue.copy.record.enable=true"})
	if err == nil {
		err = q.expect(ctx, "v0:1 v1:1", verdicts{"v1:1": kgo.AckReject})
	}
	if err != nil {
		return err
	}
	letters, err := tb.read(ctx, dead, 1, 1)
	if err != nil {
		return err
	}
	headers := map[string]string{}
	for _, each := range letters[0].Headers {
		headers[each.Key] = string(each.Value)
	}
	found := []string{values(letters), headers["__dlq.errors.topic"], headers["__dlq.errors.offset"]}
	return equal(strings.Join(found, " "), "v1 "+q.tasks+" 1", "the dead letter")
}

func shareDescribeGroup(ctx context.Context, q queue) error {
	return q.holding(ctx, func(*worker, []*kgo.Record) error {
		group, err := q.described(ctx)
		if err != nil {
			return err
		}
		found := group.GroupState + " " + group.Assignor
		for _, each := range group.Members {
			found += fmt.Sprint(" ", each.Assignment.Lookup(q.tasks, 0))
		}
		return equal(found, "Stable simple true", "the description")
	})
}

func shareOffsets(ctx context.Context, q queue) error {
	return inTurn(
		func() error { return q.expect(ctx, "v0:1 v1:1 v2:1", nil) },
		func() error { return q.fill(ctx, q.tasks, 1, 3, 2) },
		func() error { return q.reaches(ctx, "+2") },
		func() error { return q.reset(ctx, 2) },
		func() error { return q.reaches(ctx, "2+3") },
		func() error { return q.expect(ctx, "v2:1 v3:1 v4:1", nil) },
		func() error { return q.reaches(ctx, "+0") },
		func() error {
			responses, err := q.admin.DeleteShareGroupOffsets(ctx, q.group, q.tasks)
			if err != nil {
				return err
			}
			return responses.Error()
		},
		func() error { return q.reaches(ctx, "none") },
	)
}
