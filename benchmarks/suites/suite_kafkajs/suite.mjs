// The suite with kafkajs. benchmarks/suites/__init__.py describes the tests.
import assert from "node:assert";
import kafkajs from "kafkajs";

const VALUES = Array.from({ length: 10 }, (_, number) => String(number));
const [bootstrap, count] = process.argv.slice(2);
const kafka = new kafkajs.Kafka({ brokers: [bootstrap], logLevel: kafkajs.logLevel.NOTHING });

async function write(topic, isTransactional) {
  const producer = kafka.producer(isTransactional ? { transactionalId: topic } : {});
  await producer.connect();
  const sender = isTransactional ? await producer.transaction() : producer;
  await sender.send({ topic, messages: VALUES.map((value) => ({ value })) });
  if (isTransactional) await sender.commit();
  await producer.disconnect();
}

// Returns once the member has joined its group.
async function member(topic, eachMessage) {
  const consumer = kafka.consumer({ groupId: topic });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage });
  return consumer;
}

async function read(topic, commits, members) {
  const values = [];
  let finish;
  const finished = new Promise((resolve) => (finish = resolve));
  const first = await member(topic, async ({ partition, message }) => {
    values.push(String(message.value));
    if (values.length === VALUES.length) finish({ topic, partition, offset: String(Number(message.offset) + 1) });
  });
  const position = await finished;
  assert.deepStrictEqual(values.sort(), VALUES);
  if (commits) await first.commitOffsets([position]);
  if (members > 1) await (await member(topic, async () => {})).disconnect();
  await first.disconnect();
}

const admin = kafka.admin();
await admin.connect();
for (let number = 1; number <= Number(count); number++) {
  const topic = `test-${number}`;
  const members = number % 25 === 0 ? 2 : 1;
  await admin.createTopics({ topics: [{ topic, numPartitions: members, replicationFactor: 1 }] });
  await write(topic, number % 10 === 0);
  await read(topic, number % 5 === 0, members);
  await admin.deleteTopics({ topics: [topic] });
}
await admin.disconnect();
