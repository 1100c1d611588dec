// Finds the master, and turns rhea's events into promises.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import rhea from "rhea";

const brokers = (process.env.BROKERS ?? "127.0.0.1:5672,127.0.0.1:5673").split(",");
const { BROKER_CA, BROKER_USER, BROKER_PASSWORD } = process.env;
const ca = BROKER_CA && readFileSync(BROKER_CA);

// Any other error, such as a refusal by the broker, ends the program.
export function ignoreLostConnection(error) {
  if (error.name !== "AbortError") throw error;
}

async function open(address) {
  const isTls = address.startsWith("ssl://");
  const { hostname, port } = new URL(isTls ? address : `amqp://${address}`);
  const connection = rhea.create_container().connect({
    host: hostname,
    port,
    ...(isTls && { transport: "tls", ca }),
    username: BROKER_USER,
    password: BROKER_PASSWORD,
    // A new connection each time keeps old deliveries apart from new ones.
    reconnect: false,
    // The timeout reveals a master that is frozen or has lost power.
    idle_time_out: 5000,
  });
  const lost = new AbortController();
  const { signal } = lost;
  connection.on("disconnected", ({ error }) => {
    // Only the master listens, so a refused connection is normal.
    if (error && error.code !== "ECONNREFUSED") console.error(address, error.message);
    lost.abort();
  });
  connection.on("connection_close", () => {
    if (connection.error) console.error(address, connection.error.description);
    lost.abort();
  });
  // Waits for an event, and throws an AbortError if the connection is lost.
  const next = async (emitter, event) => (await once(emitter, event, { signal }))[0];

  const timer = setTimeout(() => connection.socket.destroy(new Error("timeout")), 5000);
  await next(connection, "connection_open").finally(() => clearTimeout(timer));
  return { connection, next };
}

// Tries each address in turn until the master answers.
export async function connect() {
  for (;;) {
    for (const address of brokers) {
      await sleep(200);
      const client = await open(address).catch(ignoreLostConnection);
      if (client) {
        console.log(`connected to ${address}`);
        return client;
      }
    }
  }
}
