"""Request and reply between two connections, by a temporary queue."""


def ask(client, queue):
    """A client that has asked, the one who is to answer, and where to."""
    asking, answering = client(), client()
    asking.subscribe("/temp-queue/answers", id="answers")
    answering.subscribe(queue)
    asking.send(queue, b"?", reply_to="/temp-queue/answers", correlation_id="7")
    (question,) = answering.take(1)
    return asking, answering, question


def test_the_answer_finds_who_asked(client, queue):
    asking, answering, question = ask(client, queue)
    answering.send(question.headers["reply-to"], b"!", correlation_id=question.headers["correlation-id"])
    (answer,) = asking.take(1)
    assert (answer.body, answer.headers["correlation-id"]) == (b"!", "7")
    assert answer.headers["destination"] == "/temp-queue/answers"


def test_nobody_else_receives_answers(client, queue):
    _, answering, question = ask(client, queue)
    answering.connection.subscribe(question.headers["reply-to"], id="2")
    assert "only the connection that created" in answering.expect_error()


def test_who_answers_too_late_goes_on(client, queue):
    asking, answering, question = ask(client, queue)
    asking.connection.disconnect(receipt="bye")
    asking.until(lambda: asking.inbox.gone, "end of the connection")
    answering.send(question.headers["reply-to"], b"!")
    answering.send(queue, b"next")
    assert answering.bodies(1) == [b"next"]
