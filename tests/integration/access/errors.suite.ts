import { connect } from 'node:net';
import { text } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import { ProblemJson } from '#contract/api/live.ts';

import type { Scene } from './scene.ts';

const HOST = 'host: grid\r\n';
const UPGRADE = `${HOST}connection: upgrade\r\nupgrade: `;
const typed = (type: string): string => `${HOST}content-type: ${type}\r\ncontent-length: 1\r\n`;

export function errorsSuite(sceneOf: () => Scene): void {
  async function exchange(line: string, headers = HOST): Promise<[status: number, body: unknown]> {
    const { url, keys } = sceneOf();
    const socket = connect(Number(new URL(url).port), '127.0.0.1');
    const body = headers.includes('content-type') ? '{' : '';
    socket.write(`${line} HTTP/1.1\r\n${headers}authorization: Bearer ${keys.admin}\r\nconnection: close\r\n\r\n${body}`);
    const response = await text(socket);
    return [Number(response.split(' ')[1]), JSON.parse(/\{.*\}/.exec(response)?.[0] ?? 'null')];
  }

  describe('an error of the HTTP server', () => {
    it.each([
      ['a bad percent-encoding', 'GET /api/jobs/%zz', HOST, 400, 'BAD_REQUEST'],
      ['a long address', `GET /api/jobs/${'a'.repeat(17_000)}`, HOST, 431, 'TOO_LARGE'],
      ['a malformed header', 'GET /healthz', `${HOST}a b\r\n`, 400, 'BAD_REQUEST'],
      ['a missing host', 'GET /healthz', '', 400, 'BAD_REQUEST'],
      ['an unknown expectation', 'GET /healthz', `${HOST}expect: more\r\n`, 417, 'BAD_REQUEST'],
      ['an unknown method', 'FETCH /api/jobs', HOST, 400, 'BAD_REQUEST'],
      ['a method without routes', 'PROPFIND /api/jobs', HOST, 404, 'NOT_FOUND'],
      ['a tunnel', 'CONNECT grid:80', HOST, 400, 'BAD_REQUEST'],
      ['a preflight for the REST API', 'OPTIONS /api/jobs', HOST, 404, 'NOT_FOUND'],
      ['an upgrade to HTTP/2', 'GET /api/jobs', `${UPGRADE}h2c\r\n`, 400, 'BAD_REQUEST'],
      ['an incomplete WebSocket handshake', 'GET /agent', `${UPGRADE}websocket\r\n`, 400, 'BAD_REQUEST'],
      ['malformed JSON', 'POST /api/jobs', typed('application/json'), 400, 'BAD_REQUEST'],
      ['an unknown media type', 'POST /api/jobs', typed('a/b'), 415, 'BAD_REQUEST'],
    ])('has the grid’s form for %s', async (_, line, headers, status, code) => {
      const [given, body] = await exchange(line, headers);
      expect([given, ProblemJson.parse(body).code]).toEqual([status, code]);
    });

    it.each([201, 10_000])('names the field for an entity id of %i characters', async (length) => {
      const outcome = await exchange(`GET /api/deployments/shop/entities/cart/${'a'.repeat(length)}`);
      expect(outcome).toMatchObject([400, { code: 'BAD_REQUEST', path: 'id' }]);
    });

    it('has the form of the model API on its paths', async () => {
      expect(await exchange('GET /v1/files/%zz')).toMatchObject([400, { error: { type: 'invalid_request_error' } }]);
      expect(await exchange('GET /v1/messages/%zz')).toMatchObject([400, { type: 'error' }]);
    });
  });
}
