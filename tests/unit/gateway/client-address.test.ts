import { expect, it } from 'vitest';

import { clientAddress, parseTrustedProxies } from '#gateway/http/client-address.ts';

const trusted = parseTrustedProxies('127.0.0.1, 10.0.4.0/24,fd00::/8', '--trust-proxy');

it.each([
  ['127.0.0.1', '192.0.2.7', '192.0.2.7'],
  ['::ffff:127.0.0.1', '192.0.2.7:50123', '192.0.2.7'],
  ['fd00::1', '[2001:db8::7]:443', '2001:db8::7'],
  ['127.0.0.1', '198.51.100.1, 192.0.2.7, 10.0.4.9', '192.0.2.7'],
  ['192.0.2.7', '198.51.100.1', '192.0.2.7'],
  ['127.0.0.1', '<b>me</b>', '127.0.0.1'],
  ['127.0.0.1', undefined, '127.0.0.1'],
])('the client of the peer %s with X-Forwarded-For %j is %s', (peer, forwarded, client) => {
  expect(clientAddress(peer, { 'x-forwarded-for': forwarded }, trusted)).toBe(client);
});

it('believes no header by default', () => {
  expect(clientAddress('127.0.0.1', { 'x-forwarded-for': '192.0.2.7' }, undefined)).toBe('127.0.0.1');
});

it.each(['true', 'proxy.example', '10.0.0.0/33', '10.0.0.0/'])('refuses %j as a proxy, with an example', (text) => {
  expect(() => parseTrustedProxies(text, '--trust-proxy')).toThrow(
    expect.objectContaining({ fix: expect.stringContaining('10.0.4.0/24') }),
  );
});
