import { expect, it } from 'vitest';

import { proxyFor, readProxySettings } from '#runtime/net/proxy.ts';

const PROXY = 'http://proxy.example:3128';

function route(environment: Record<string, string>, url: string): string | undefined {
  const warnings: string[] = [];
  const settings = readProxySettings(environment, (warning) => warnings.push(warning));
  expect(warnings).toEqual([]);
  return proxyFor(new URL(url), settings);
}

it.each([
  [{}, 'https://grid.example', undefined],
  [{ HTTP_PROXY: PROXY }, 'ws://grid.example:7070', PROXY],
  [{ HTTP_PROXY: PROXY }, 'wss://grid.example', PROXY],
  [{ HTTPS_PROXY: PROXY }, 'wss://grid.example', PROXY],
  [{ HTTPS_PROXY: PROXY }, 'ws://grid.example', undefined],
  [{ https_proxy: 'proxy.example:3128', HTTPS_PROXY: 'http://other' }, 'https://grid.example', PROXY],
  [{ HTTP_PROXY: PROXY }, 'ws://localhost:7070', undefined],
  [{ HTTP_PROXY: PROXY }, 'ws://127.0.0.1:7070', undefined],
  [{ HTTP_PROXY: PROXY }, 'ws://[::1]:7070', undefined],
  [{ HTTP_PROXY: PROXY, NO_PROXY: '*' }, 'ws://grid.example', undefined],
  [{ HTTP_PROXY: PROXY, NO_PROXY: 'a.test, Corp.Example' }, 'ws://grid.corp.example', undefined],
  [{ HTTP_PROXY: PROXY, NO_PROXY: '*.corp.example' }, 'ws://corp.example', undefined],
  [{ HTTP_PROXY: PROXY, NO_PROXY: 'corp.example' }, 'ws://notcorp.example', PROXY],
  [{ HTTP_PROXY: PROXY, NO_PROXY: 'grid.example:7070' }, 'ws://grid.example:7070', undefined],
  [{ HTTP_PROXY: PROXY, NO_PROXY: 'grid.example:7070' }, 'ws://grid.example:8080', PROXY],
])('with %j, %s goes through %s', (environment, url, proxy) => {
  expect(route(environment, url)).toBe(proxy);
});

it('a proxy that is not HTTP is ignored with a warning that does not show its password', () => {
  const warnings: string[] = [];
  expect(readProxySettings({ HTTPS_PROXY: 'socks5://ann:secret@proxy.example' }, (warning) => warnings.push(warning))).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining('ignored')]);
  expect(warnings.join()).not.toContain('secret');
});
