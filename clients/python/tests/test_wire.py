"""The HTTP that nodes, proxies and load balancers send."""

import pytest

from fermata_client._http import endpoint, wire
from fermata_client._http.wire import RawResponse, Request, ResponseParser

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = b"Content-Length: 5\r\n\r\nhello"
CHUNKED = b"Transfer-Encoding: Chunked\r\n\r\n"


def parse(data: bytes, step: int) -> RawResponse:
    parser = ResponseParser()
    for start in range(0, len(data), step):
        if response := parser.feed(data[start : start + step]):
            assert start + step >= len(data), "it ended early"
            return response
    response = parser.feed(b"")
    assert response
    return response


@pytest.mark.parametrize("step", [1, 2, 7, 1 << 20])
@pytest.mark.parametrize(
    ("data", "is_kept"),
    [
        (OK + SIZED, True),
        (b"HTTP/1.1 200\r\n" + SIZED, True),
        (b"HTTP/1.1 200 OK\ncontent-length:5\n\nhello", True),
        (OK + b"content-length: 5\r\n" + SIZED, True),
        (OK + b"content-length: 5, 5\r\n\r\nhello", True),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n" + OK + SIZED, True),
        (OK + CHUNKED + b"2\r\nhe\r\n003 ;a=b\r\nllo\r\n0\r\n\r\n", True),
        (OK + CHUNKED + b"5\r\nhello\r\n0\r\nserver-timing: a\r\n\r\n", True),
        (OK + b"content-length: 2\r\n" + CHUNKED + b"5\r\nhello\r\n0\r\n\r\n", False),
        (OK + b"Connection: keep-alive, Close\r\n" + SIZED, False),
        (b"HTTP/1.0 200 OK\r\n" + SIZED, False),
        (OK + b"\r\nhello", False),
    ],
)
def test_body_ends_where_its_framing_says(data: bytes, is_kept: bool, step: int) -> None:
    response = parse(data, step)
    assert (response.status, response.content, response.keeps_connection) == (200, b"hello", is_kept)


@pytest.mark.parametrize("head", [b"204 No Content\r\n", b"304 Not Modified\r\ncontent-length: 5\r\n"])
def test_status_without_a_body_needs_no_length(head: bytes) -> None:
    response = ResponseParser().feed(b"HTTP/1.1 %b\r\n" % head)
    assert response and (response.content, response.keeps_connection) == (b"", True)


def test_repeated_and_folded_headers_are_joined() -> None:
    lines = b"Via: a\r\nvia: b\r\nx: 1\r\nx: 1\r\nlong: c\r\n\td\r\n"
    assert parse(OK + lines + SIZED, 3).headers == {
        "via": "a, b",
        "x": "1",
        "long": "c d",
        "content-length": "5",
    }


def test_extra_bytes_end_the_connection() -> None:
    response = parse(OK + SIZED + OK, 1 << 20)
    assert (response.content, response.keeps_connection) == (b"hello", False)


@pytest.mark.parametrize("step", [1, 1 << 20])
@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "closed"),
        (OK + SIZED[:-1], "closed"),
        (OK + CHUNKED + b"5\r\nhello\r\n", "closed"),
        (b"SSH-2.0\r\n\r\n", "status line"),
        (b"HTTP/1.1 2000 OK\r\n\r\n", "status line"),
        (OK + b"no colon\r\n" + SIZED, "not a header"),
        (OK + b"content-length : 5\r\n\r\nhello", "not a header"),
        (OK + b"content-length: 4\r\n" + SIZED, "content-length"),
        (OK + b"content-length: -1\r\n\r\n", "content-length"),
        (OK + b"transfer-encoding: gzip, chunked\r\n\r\n", "transfer-encoding"),
        (OK + CHUNKED + b"0x5\r\nhello\r\n", "no size"),
        (OK + CHUNKED + b"4\r\nhello\r\n", "exceeds its size"),
        (b"HTTP/1.1 100 Continue\r\n\r\n" * 20, "exceeds 200"),
        (OK + b"x: y\r\n" * 50, "exceeds 200"),
        (OK + CHUNKED + b"1;" + b"x" * 300, "exceeds 200"),
        (OK + CHUNKED + b"0\r\n" + b"x: y\r\n" * 60, "exceed 200"),
        (OK + b"content-length: 101\r\n\r\n", "exceeds 100"),
        (OK + CHUNKED + b"1\r\nx\r\n" * 101, "exceeds 100"),
        (OK + b"\r\n" + b"x" * 101, "exceeds 100"),
    ],
)
def test_broken_or_oversized_response_fails(
    data: bytes, message: str, step: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wire, "HEAD_BYTES_MAX", 200)
    monkeypatch.setattr(wire, "BODY_BYTES_MAX", 100)
    with pytest.raises(ConnectionError, match=message):
        parse(data, step)


def test_request_has_the_prefix_and_a_length() -> None:
    request = Request("POST", "https://node:7400/a/", "/v1/jobs", {"prefer": "x"}, b"{}")
    head = b"POST /a/v1/jobs HTTP/1.1\r\nhost: node:7400\r\nprefer: x\r\n"
    assert request.encode() == head + b"content-length: 2\r\n\r\n{}"


def test_line_break_in_a_header_is_rejected() -> None:
    with pytest.raises(ValueError, match="control character"):
        Request("GET", "http://node", "/", {"traceparent": "a\r\nb: c"}, b"").encode()


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("host", ["node-1.Example.com.", "my_node", "10.0.0.80", "[::1]", "[fd00:0::80]"])
def test_plain_url_is_split_as_httpx2_does(scheme, host):
    for port in ("", ":80", ":443", ":8080"):
        for prefix in ("", "/Fermata/eu-1"):
            url = f"{scheme}://{host}{port}{prefix}"
            assert endpoint._split(url) == endpoint._normalize(url)


@pytest.mark.parametrize(
    "rest",
    ["straße.de", "010.0.0.1", "999.0.0.1", "[1:2]", "[fe80::1%25eth0]", "a:080", "a/b/../c", "a/é", "a/b/"],
)
def test_other_urls_are_left_to_httpx2(rest):
    assert endpoint._split(f"http://{rest}") is None


def test_international_url_is_encoded():
    head = Request("GET", "https://straße.de:443/é", "/v1/stats", {}, b"").head()
    assert head == b"GET /%C3%A9/v1/stats HTTP/1.1\r\nhost: xn--strae-oqa.de"
