// Prints the first records of a topic as KEY=VALUE lines:
// node read.js BOOTSTRAP TOPIC COUNT read_committed|read_uncommitted

const { Kafka, logLevel } = require("kafkajs");

const [bootstrap, topic, count, isolation] = process.argv.slice(2);

async function main() {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });
  const readUncommitted = isolation === "read_uncommitted";
  const consumer = kafka.consumer({ groupId: `kafkajs-${isolation}`, readUncommitted });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  let remaining = Number(count);
  const eachMessage = async ({ message }) => {
    console.log(`${message.key}=${message.value}`);
    if (--remaining === 0) void consumer.disconnect();
  };
  await consumer.run({ autoCommit: false, eachMessage });
}

main();
