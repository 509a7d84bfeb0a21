import path from 'node:path';

import { expand, type BuilderMachine, parseFiles, parseIni } from './settings.ts';
import { basicAuthorization, type Connection, type PackageSource, sourceOf } from './source.ts';

export interface NpmSources extends Connection {
  /** By the key of npm's configuration: `registry` or `@scope:registry`. */
  readonly registries: ReadonlyMap<string, PackageSource>;
}

const DEFAULT_REGISTRY = 'https://registry.npmjs.org/';

function settingsOf(machine: BuilderMachine): Map<string, string> {
  const variables = new Map<string, string>();
  for (const [variable, value] of Object.entries(machine.env)) {
    const name = /^npm_config_(.+)$/i.exec(variable)?.[1];
    if (name !== undefined && value) variables.set(name.startsWith('//') ? name : name.toLowerCase().replaceAll(/(?!^)_/g, '-'), value);
  }
  const global = variables.get('globalconfig');
  const places = global === undefined ? ['/etc/npmrc', '/usr/etc/npmrc', '/usr/local/etc/npmrc'] : [global];
  const files = parseFiles(machine, [...places, variables.get('userconfig') ?? path.join(machine.home, '.npmrc')], parseIni);
  return new Map([...files.flatMap((file) => [...file].map(([key, value]) => [key, expand(value, machine)] as const)), ...variables]);
}

/** npm uses the credentials of the longest `//host/path/` that the registry's address starts with. */
function authorizationOf(address: string, settings: ReadonlyMap<string, string>): string | undefined {
  const { host = '', pathname = '' } = URL.parse(address) ?? {};
  for (const parts = [host, ...pathname.split('/').filter(Boolean)]; parts.length > 0; parts.pop()) {
    const get = (name: string): string | undefined =>
      settings.get(`//${parts.join('/')}/:${name}`) ?? settings.get(`//${parts.join('/')}:${name}`);
    const [token, basic, user, password] = ['_authToken', '_auth', 'username', '_password'].map(get);
    if (token) return `Bearer ${token}`;
    if (basic) return `Basic ${basic}`;
    if (user && password) return basicAuthorization(user, Buffer.from(password, 'base64').toString());
  }
  return undefined;
}

export function readNpmSources(machine: BuilderMachine): NpmSources {
  const settings = settingsOf(machine);
  const addresses = new Map([['registry', DEFAULT_REGISTRY], ...[...settings].filter(([key]) => /^(@[\w.~-]+:)?registry$/.test(key))]);
  return {
    registries: new Map(
      Array.from(addresses, ([key, address]) => [key, sourceOf(address, `npm’s ${key}`, machine, authorizationOf(address, settings))]),
    ),
    proxy: [settings.get('https-proxy'), settings.get('proxy')].find((proxy) => proxy?.includes('://')),
    noProxy: settings.get('noproxy'),
    authorities: [settings.get('cafile')],
  };
}
