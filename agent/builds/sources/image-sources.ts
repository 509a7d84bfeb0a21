import path from 'node:path';

import { z } from 'zod';

import { type BuilderMachine, parseFiles, words } from './settings.ts';

const Login = z.object({ auth: z.string().optional(), identitytoken: z.string().optional() });
const DockerConfig = z.object({ auths: z.record(z.string(), Login).default({}) });

/** What the builder's configuration says about one registry. */
export interface Registry {
  readonly isAllowed: boolean;
  /** The configuration names the registry, so it may have an address in the company's network or on the builder itself. */
  readonly isNamed: boolean;
  readonly isPlainHttp: boolean;
  /** The agent itself connects to the registry, whatever its address. A relayed registry is allowed only if it is named. */
  readonly isRelayed: boolean;
  readonly login: z.infer<typeof Login> | undefined;
}

function hostOf(entry: string): string {
  const [host = ''] = entry
    .toLowerCase()
    .replace(/^https?:\/\//, '')
    .split('/');
  return host === 'index.docker.io' ? 'docker.io' : host;
}

/** Reads CORPGRID_BUILD_REGISTRIES and the logins of Docker and Podman. As for Docker, a registry on loopback needs no TLS. */
export function readRegistry(registry: string, machine: BuilderMachine): Registry {
  const { env, home } = machine;
  const listed = words(env['CORPGRID_BUILD_REGISTRIES']);
  const entry = listed.find((each) => hostOf(each) === registry);
  const files = [env['REGISTRY_AUTH_FILE'], path.join(env['DOCKER_CONFIG'] || path.join(home, '.docker'), 'config.json')];
  const logins = parseFiles(machine, files, (text) => DockerConfig.parse(JSON.parse(text))).flatMap(({ auths }) => Object.entries(auths));
  const login = logins.find(([name]) => hostOf(name) === registry)?.[1];
  const isLoopback = /^(localhost|127\.[\d.]+)(:|$)/.test(registry);
  const isNamed = entry !== undefined || login !== undefined;
  const isPlainHttp = entry?.startsWith('http://') === true || (isLoopback && entry?.startsWith('https://') !== true);
  return {
    isAllowed: entry !== undefined || ((listed.length === 0 || listed.includes('*')) && (isNamed || !isLoopback)),
    isNamed,
    isPlainHttp,
    isRelayed: isPlainHttp || isLoopback,
    login,
  };
}
