import { maxHeaderSize, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';

import type { FastifyInstance, FastifyRequest } from 'fastify';

import { GridError, statusOf } from '#runtime/errors.ts';

import { problemOf } from './requests.ts';

/** The refusals that Node or Fastify would send in a form of their own, before a route sees the request. */

/** Answers on a connection that has no response object, and closes it. */
export function refuseConnection(socket: Duplex, error: GridError, status = statusOf(error)): void {
  const body = JSON.stringify(problemOf(error));
  const headers = `connection: close\r\ncontent-type: application/json; charset=utf-8\r\ncontent-length: ${Buffer.byteLength(body)}`;
  socket.on('error', () => {});
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${body}`, () => socket.destroy());
}

/** For the errors of Node's HTTP parser. */
export function refuseUnparsed({ code, message }: NodeJS.ErrnoException, socket: Duplex): void {
  if (code === 'HPE_HEADER_OVERFLOW')
    refuseConnection(socket, new GridError('TOO_LARGE', `the address and headers exceed the limit of ${maxHeaderSize} bytes`), 431);
  else if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    refuseConnection(socket, new GridError('BAD_REQUEST', 'the request did not arrive in time', { fix: 'send it again' }), 408);
  else refuseConnection(socket, new GridError('BAD_REQUEST', `the request is not valid HTTP (${message})`));
}

/** Replaces the checks that the server's options `requireHostHeader` and `return503OnClosing` turn off, and Node's check of `Expect`. */
export function checkProtocol(app: FastifyInstance): void {
  let isClosing = false;
  function refusalOf({ url, headers, raw }: FastifyRequest): GridError | undefined {
    if (isClosing) return new GridError('UNREACHABLE', 'the coordinator is stopping', { fix: 'try again' });
    if (headers.host === undefined && raw.httpVersion === '1.1') return new GridError('BAD_REQUEST', 'the request has no Host header');
    // PostgreSQL refuses U+0000, so any query with it would fail.
    return url.includes('%00') ? new GridError('BAD_REQUEST', 'the address contains U+0000') : undefined;
  }
  app.addHook('preClose', async () => void (isClosing = true));
  app.addHook('onRequest', (request, _reply, done) => done(refusalOf(request)));
  app.server.on('checkExpectation', (_request, response) => {
    const problem = problemOf(new GridError('BAD_REQUEST', 'the Expect header supports only 100-continue'));
    response.writeHead(417, { 'content-type': 'application/json; charset=utf-8' }).end(JSON.stringify(problem));
  });
  app.server.on('connect', (_request, socket) => refuseConnection(socket, new GridError('BAD_REQUEST', 'the grid is not an HTTP proxy')));
}
