/* MQTT 3.1.1 load. It frames packets itself, because libmosquitto makes several system calls for each packet and would be
 * slower than the brokers. At QoS 0 the window counts messages until the consumer has them. At QoS 1 it counts them until
 * PUBACK, and consumers have persistent sessions.
 */
#include "load.h"

#define BUFFER_BYTES (256 << 10)
enum { CONNECT = 1, CONNACK, PUBLISH, PUBACK, SUBSCRIBE = 8, SUBACK, DISCONNECT = 14 };

struct client {
    int fd;
    struct tally *tally;
    char topic[128];
    size_t input_length, output_length;
    uint8_t input[BUFFER_BYTES], output[BUFFER_BYTES];
};

static int qos, ready;

static void put(struct client *client, const void *bytes, size_t length) {
    if (client->output_length + length > BUFFER_BYTES) FAIL("the broker does not read acknowledgements");
    memcpy(client->output + client->output_length, bytes, length);
    client->output_length += length;
}

static void put_u16(struct client *client, uint16_t value) {
    put(client, (uint8_t[]){value >> 8, value}, 2);
}

static void put_text(struct client *client, const char *text) {
    put_u16(client, strlen(text));
    put(client, text, strlen(text));
}

static void put_header(struct client *client, int type, int flags, size_t length) {
    put(client, &(uint8_t){type << 4 | flags}, 1);
    do {
        put(client, &(uint8_t){(length & 127) | (length > 127 ? 128 : 0)}, 1);
        length >>= 7;
    } while (length);
}

static void open_client(struct client *client, int pair, bool is_consumer) {
    char id[128];
    snprintf(id, sizeof id, "%s%c%d", options.prefix, is_consumer ? 'c' : 'p', pair);
    snprintf(client->topic, sizeof client->topic, "%s/%d", options.prefix, pair);
    client->fd = connect_to_broker();
    client->tally = &tallies[pair];
    put_header(client, CONNECT, 0, 12 + strlen(id));
    put_text(client, "MQTT");
    put(client, (uint8_t[]){4, is_consumer && qos ? 0 : 2, 0, 120}, 4);
    put_text(client, id);
}

static void publish(struct client *client) {
    static uint8_t body[BODY_BYTES_MAX];
    struct tally *tally = client->tally;
    while (may_send(tally) && client->output_length < BUFFER_BYTES / 2) {
        put_header(client, PUBLISH, qos << 1, 2 + strlen(client->topic) + 2 * qos + options.body_bytes);
        put_text(client, client->topic);
        if (qos) put_u16(client, tally->sent % 65535 + 1);
        memcpy(body, &tally->sent, sizeof tally->sent);
        put(client, body, options.body_bytes);
        tally->sent++;
    }
}

static void on_packet(struct client *client, bool is_consumer, uint8_t first, const uint8_t *body, size_t length) {
    int type = first >> 4;
    if (type == PUBLISH) {
        size_t topic_end = 2 + (body[0] << 8 | body[1]);
        if ((first >> 1 & 3) != qos || length != topic_end + 2 * qos + options.body_bytes) FAIL("a message was changed");
        receive_body(client->tally, body + length - options.body_bytes);
        if (qos) {
            put_header(client, PUBACK, 0, 2);
            put(client, body + topic_end, 2);
        } else {
            client->tally->confirmed++;
        }
    } else if (type == PUBACK) {
        client->tally->confirmed++;
    } else if (type == CONNACK && body[1] == 0 && is_consumer) {
        put_header(client, SUBSCRIBE, 2, 5 + strlen(client->topic));
        put_u16(client, 1);
        put_text(client, client->topic);
        put(client, &(uint8_t){qos}, 1);
    } else if ((type == CONNACK && body[1] == 0) || (type == SUBACK && body[2] == qos)) {
        if (++ready == 2 * options.pairs) start();
    } else {
        FAIL("unexpected packet of type %d", type);
    }
}

static void receive(struct client *client, bool is_consumer) {
    uint8_t *next = client->input;
    client->input_length += transferred(read(client->fd, next + client->input_length, BUFFER_BYTES - client->input_length));
    const uint8_t *end = next + client->input_length;
    while (end - next >= 2) {
        uint8_t *body = next + 1;
        size_t length = 0;
        int shift = 0;
        do {
            length |= (size_t)(*body & 127) << shift;
            shift += 7;
        } while (*body++ & 128 && body < end);
        if (body[-1] & 128 || (size_t)(end - body) < length) break;
        on_packet(client, is_consumer, *next, body, length);
        next = body + length;
    }
    client->input_length = end - next;
    memmove(client->input, next, client->input_length);
}

static void flush(struct client *client) {
    if (!client->output_length) return;
    size_t count = transferred(send(client->fd, client->output, client->output_length, MSG_NOSIGNAL));
    client->output_length -= count;
    memmove(client->output, client->output + count, client->output_length);
}

int main(int count, char **arguments) {
    read_options(count, arguments, 8, "QOS");
    qos = atoi(arguments[7]) != 0;
    int total = 2 * options.pairs;
    struct client *clients = calloc(total, sizeof *clients);
    struct pollfd sockets[2 * PAIRS_MAX];
    for (int index = 0; index < total; index++) open_client(&clients[index], index / 2, index % 2);
    while (!is_finished()) {
        for (int index = 0; index < total; index++) {
            struct client *client = &clients[index];
            if (index % 2 == 0) publish(client);
            bool has_more = index % 2 == 0 && may_send(client->tally);
            flush(client);
            sockets[index] = (struct pollfd){client->fd, POLLIN | (client->output_length || has_more ? POLLOUT : 0), 0};
        }
        wait_for_sockets(sockets, total);
        for (int index = 0; index < total; index++) {
            if (sockets[index].revents & ~POLLOUT) receive(&clients[index], index % 2);
        }
    }
    report();
    for (int index = 0; index < total; index++) {
        put_header(&clients[index], DISCONNECT, 0, 0);
        flush(&clients[index]);
    }
}
