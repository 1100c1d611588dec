// stompjs and rhea without options. test_default_clients.py describes the arguments and the output.

import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "@stomp/stompjs";
import rhea from "rhea";
import { WebSocket } from "ws";

const [library, action, port, queue, prefix, count] = process.argv.slice(2);

async function* bodies() {
  for (let number = 0; number < count; number++) {
    yield `${prefix}-${number}`;
    await sleep(5);
  }
}

function withStompjs() {
  globalThis.WebSocket = WebSocket;
  const client = new Client({ brokerURL: `ws://127.0.0.1:${port}` });
  client.onConnect = async () => {
    if (action === "receive") {
      client.subscribe(`/queue/${queue}`, (message) => console.log(message.body));
      console.log("ready");
      return;
    }
    for await (const body of bodies()) client.publish({ destination: `/queue/${queue}`, body });
    await client.deactivate();
  };
  client.activate();
}

function withRhea() {
  const connection = rhea.connect({ host: "127.0.0.1", port });
  connection.on("disconnected", () => process.exit(1));
  if (action === "receive") {
    connection.on("receiver_open", () => console.log("ready"));
    connection.on("message", ({ message }) => console.log(message.body));
    connection.open_receiver(queue);
    return;
  }
  const sent = new Map();
  connection.on("accepted", ({ delivery }) => {
    console.log(sent.get(delivery.id));
    if (delivery.id === count - 1) connection.close();
  });
  connection.open_sender(queue).once("sendable", async ({ sender }) => {
    for await (const body of bodies()) sent.set(sender.send({ body }).id, body);
  });
}

({ stompjs: withStompjs, rhea: withRhea })[library]();
