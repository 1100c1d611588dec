/* AMQP 1.0 load with Qpid Proton. Messages are durable, the window counts them until the broker accepts them, and consumers
 * accept each one.
 */
#include "load.h"

#include <proton/condition.h>
#include <proton/connection.h>
#include <proton/connection_driver.h>
#include <proton/delivery.h>
#include <proton/link.h>
#include <proton/sasl.h>
#include <proton/session.h>
#include <proton/transport.h>

#define CREDIT 1000
/* A header section with `durable`, and the start of a data section with a four-byte length. */
static const char SECTIONS[] = "\x00\x53\x70\xc0\x02\x01\x41\x00\x53\x75\xb0";
#define BODY_AT (sizeof SECTIONS - 1 + 4)

struct client {
    int fd;
    struct tally *tally;
    pn_connection_driver_t driver;
    pn_link_t *link;
};

static int attached, closed;
static bool is_closing;

static void open_client(struct client *client, int pair, bool is_consumer) {
    char address[128], id[128];
    snprintf(address, sizeof address, "%s%d", options.prefix, pair);
    snprintf(id, sizeof id, "load-%d-%c%d", getpid(), is_consumer ? 'c' : 'p', pair);
    client->fd = connect_to_broker();
    client->tally = &tallies[pair];
    pn_connection_driver_init(&client->driver, NULL, NULL);
    pn_sasl_allowed_mechs(pn_sasl(client->driver.transport), "ANONYMOUS");
    pn_connection_set_container(client->driver.connection, id);
    pn_connection_open(client->driver.connection);
    pn_session_t *session = pn_session(client->driver.connection);
    pn_session_open(session);
    client->link = is_consumer ? pn_receiver(session, id) : pn_sender(session, id);
    pn_terminus_set_address(is_consumer ? pn_link_source(client->link) : pn_link_target(client->link), address);
    pn_link_set_snd_settle_mode(client->link, PN_SND_UNSETTLED);
    pn_link_open(client->link);
    if (is_consumer) pn_link_flow(client->link, CREDIT);
}

static void send_messages(struct client *client) {
    static char message[BODY_AT + BODY_BYTES_MAX];
    memcpy(message, SECTIONS, sizeof SECTIONS - 1);
    memcpy(message + BODY_AT - 4, &(uint32_t){htonl(options.body_bytes)}, 4);
    struct tally *tally = client->tally;
    while (may_send(tally) && pn_link_credit(client->link) > 0) {
        pn_delivery(client->link, pn_dtag((const char *)&tally->sent, sizeof tally->sent));
        memcpy(message + BODY_AT, &tally->sent, sizeof tally->sent);
        pn_link_send(client->link, message, BODY_AT + options.body_bytes);
        pn_link_advance(client->link);
        tally->sent++;
    }
}

static void on_delivery(struct client *client, pn_delivery_t *delivery) {
    static char message[2 * BODY_BYTES_MAX];
    if (pn_link_is_sender(client->link)) {
        if (!pn_delivery_settled(delivery)) return;
        if (pn_delivery_remote_state(delivery) != PN_ACCEPTED) FAIL("the broker did not accept a message");
        client->tally->confirmed++;
    } else {
        if (!pn_delivery_readable(delivery) || pn_delivery_partial(delivery)) return;
        ssize_t length = pn_link_recv(client->link, message, sizeof message);
        if (length < options.body_bytes) FAIL("a message was changed");
        receive_body(client->tally, message + length - options.body_bytes);
        pn_delivery_update(delivery, PN_ACCEPTED);
        if (client->tally->received % (CREDIT / 2) == 0) pn_link_flow(client->link, CREDIT / 2);
    }
    pn_delivery_settle(delivery);
}

static void fail_with(pn_condition_t *condition) {
    if (!is_closing) FAIL("%s: %s", pn_condition_get_name(condition), pn_condition_get_description(condition));
}

static void handle_events(struct client *client) {
    for (pn_event_t *event; (event = pn_connection_driver_next_event(&client->driver));) {
        switch (pn_event_type(event)) {
        case PN_DELIVERY: on_delivery(client, pn_event_delivery(event)); break;
        case PN_LINK_REMOTE_OPEN: if (++attached == 2 * options.pairs) start(); break;
        case PN_LINK_REMOTE_CLOSE: fail_with(pn_link_remote_condition(client->link)); break;
        case PN_SESSION_REMOTE_CLOSE: fail_with(pn_session_remote_condition(pn_event_session(event))); break;
        case PN_TRANSPORT_ERROR: fail_with(pn_transport_condition(client->driver.transport)); break;
        case PN_CONNECTION_REMOTE_CLOSE:
            fail_with(pn_connection_remote_condition(client->driver.connection));
            client->fd = -1;
            closed++;
            break;
        default: break;
        }
    }
}

/* Returns whether output is left. */
static bool flush(struct client *client) {
    for (;;) {
        handle_events(client);
        pn_bytes_t output = pn_connection_driver_write_buffer(&client->driver);
        if (!output.size || client->fd < 0) return false;
        size_t count = transferred(send(client->fd, output.start, output.size, MSG_NOSIGNAL));
        if (!count) return true;
        pn_connection_driver_write_done(&client->driver, count);
    }
}

static void receive(struct client *client) {
    pn_rwbytes_t space = pn_connection_driver_read_buffer(&client->driver);
    size_t count = transferred(read(client->fd, space.start, space.size));
    if (count) pn_connection_driver_read_done(&client->driver, count);
    handle_events(client);
}

static void turn(struct client *clients, int total) {
    struct pollfd sockets[2 * PAIRS_MAX];
    for (int index = 0; index < total; index++) {
        if (index % 2 == 0) send_messages(&clients[index]);
        short events = POLLIN | (flush(&clients[index]) ? POLLOUT : 0);
        sockets[index] = (struct pollfd){clients[index].fd, events, 0};
    }
    wait_for_sockets(sockets, total);
    for (int index = 0; index < total; index++) {
        if (sockets[index].revents & ~POLLOUT) receive(&clients[index]);
    }
}

int main(int count, char **arguments) {
    static struct client clients[2 * PAIRS_MAX];
    read_options(count, arguments, 7, "");
    int total = 2 * options.pairs;
    for (int index = 0; index < total; index++) open_client(&clients[index], index / 2, index % 2);
    while (!is_finished()) turn(clients, total);
    report();
    /* An orderly close leaves the queues empty for the next run. */
    is_closing = true;
    for (int index = 0; index < total; index++) {
        pn_link_close(clients[index].link);
        flush(&clients[index]);
        pn_connection_close(clients[index].driver.connection);
    }
    while (closed < total) turn(clients, total);
}
