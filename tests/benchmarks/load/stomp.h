/* STOMP 1.2: persistent sends with receipts, and an ACK for each message. */
#pragma once
#include "connection.h"

static void stomp_end_frame(struct connection *connection) {
    put(connection, "", 1);
}

static const char *stomp_kind(const struct connection *connection) {
    return connection->is_topic ? "topic" : "queue";
}

static void stomp_open(struct connection *connection) {
    put_text(connection, "CONNECT\naccept-version:1.2\nhost:127.0.0.1\nheart-beat:0,0\n\n");
    stomp_end_frame(connection);
}

static void stomp_subscribe(struct connection *connection) {
    put_text(connection, "SUBSCRIBE\nid:1\ndestination:/%s/%s\nack:client-individual\nprefetch-count:%d\nreceipt:open\n\n",
             stomp_kind(connection), connection->queue, PREFETCH);
    stomp_end_frame(connection);
}

static void stomp_begin_send(struct connection *connection, uint64_t number, size_t size) {
    put_text(connection, "SEND\ndestination:/%s/%s\npersistent:true\nreceipt:%lu\ncontent-length:%zu\n\n",
             stomp_kind(connection), connection->queue, number, size);
}

static void stomp_close(struct connection *connection) {
    put_text(connection, "DISCONNECT\nreceipt:close\n\n");
    stomp_end_frame(connection);
}

/* The value of a header. `name` includes the preceding line feed and the colon. */
static const char *stomp_header(const char *frame, const char *body, const char *name) {
    const char *found = memmem(frame, body - frame, name, strlen(name));
    if (!found) FAIL("a frame lacks the header %s %.*s", name + 1, (int)(body - frame), frame);
    return found + strlen(name);
}

static size_t stomp_parse(struct connection *connection, const char *frame, size_t length) {
    if (*frame == '\n') return 1;
    const char *body = memmem(frame, length, "\n\n", 2);
    if (!body) return 0;
    body += 2;
    bool is_message = starts_with(frame, "MESSAGE\n");
    size_t size = is_message ? strtoul(stomp_header(frame, body, "\ncontent-length:"), NULL, 10) : strlen(body);
    size_t total = body - frame + size + 1;
    if (total > length) return 0;
    if (is_message) {
        if (!on_message(body, size)) return total;
        const char *id = stomp_header(frame, body, "\nack:");
        put_text(connection, "ACK\nid:%.*s\n\n", (int)strcspn(id, "\n"), id);
        stomp_end_frame(connection);
    } else if (starts_with(frame, "RECEIPT\n")) {
        const char *id = stomp_header(frame, body, "\nreceipt-id:");
        if (starts_with(id, "open")) connection->is_ready = true;
        else if (starts_with(id, "close")) connection->is_closed = true;
        else on_confirmation(connection, strtoull(id, NULL, 10));
    } else if (starts_with(frame, "CONNECTED\n")) {
        if (connection->is_consumer) stomp_subscribe(connection);
        else connection->is_ready = true;
    } else {
        FAIL("the broker answered: %s", frame);
    }
    return total;
}

static const struct protocol STOMP = {false, stomp_open, stomp_begin_send, stomp_end_frame, stomp_parse, stomp_close};
