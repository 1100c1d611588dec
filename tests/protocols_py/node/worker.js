// Prints each message of the topic "t", with one library's own reconnection and no error handlers of ours.
const [library, port] = process.argv.slice(2);
const host = "127.0.0.1";

function mqtt(protocolVersion) {
  const client = require("mqtt").connect({ host, port, protocolVersion, keepalive: 2 });
  // MQTT.js reports every failed attempt, and its README requires this listener.
  client.on("error", () => {});
  client.on("connect", () => client.subscribe("t"));
  client.on("message", (_, body) => console.log(String(body)));
}

const workers = {
  mqtt3: () => mqtt(4),
  mqtt5: () => mqtt(5),
  rhea() {
    const rhea = require("rhea");
    rhea.on("message", ({ message }) => console.log(String(message.body.content ?? message.body)));
    rhea.connect({ host, port }).open_receiver("topic://t");
  },
  stompit() {
    const { Channel, ConnectFailover } = require("stompit");
    const servers = new ConnectFailover([{ host, port, connectHeaders: { "heart-beat": "5000,5000" } }]);
    new Channel(servers).subscribe({ destination: "/topic/t" }, (error, message) => {
      if (error) throw error;
      message.readString("utf-8", (_, body) => console.log(body));
    });
  },
  stompjs() {
    globalThis.WebSocket = require("ws");
    const client = new (require("@stomp/stompjs").Client)({ brokerURL: `ws://${host}:${port}` });
    client.onConnect = () => client.subscribe("/topic/t", (message) => console.log(message.body));
    client.activate();
  },
  async jolokia() {
    globalThis.window = globalThis;
    const Jolokia = (await import("jolokia.js")).default;
    const client = new Jolokia({ url: `http://${host}:${port}/api/jolokia`, username: "admin", password: "admin" });
    console.log((await client.request({ type: "version" })).value.info.product);
  },
};

workers[library]();
