import path from 'node:path';

import { parse } from 'yaml';
import { z } from 'zod';

import { configFolder, expand, type Machine, parseFiles, words } from './settings.ts';
import { type Connection, type Source, sourceOf } from './source.ts';

const Addresses = z.record(z.string(), z.string()).nullish();
const Condarc = z
  .object({
    channels: z.array(z.string()).nullish(),
    default_channels: z.array(z.string()).nullish(),
    channel_alias: z.string().nullish(),
    custom_channels: Addresses,
    mirrored_channels: z.record(z.string(), z.array(z.string())).nullish(),
    proxy_servers: Addresses,
    ssl_verify: z.unknown().optional(),
  })
  .nullable();
type Condarc = NonNullable<z.infer<typeof Condarc>>;

const DEFAULT_ALIAS = 'https://conda.anaconda.org';

export interface CondaSources extends Connection {
  /** The names of the channels that every build searches. */
  readonly channels: readonly string[];
  channel(name: string): Source;
}

/** The first file takes precedence, as in conda's search path. */
function filesOf(machine: Machine): (string | undefined)[] {
  const { env, home } = machine;
  const inFolder = (folder: string | undefined): string[] =>
    folder ? ['.mambarc', '.condarc', 'condarc'].map((name) => path.join(folder, name)) : [];
  const root = env['CONDA_EXE'] && path.resolve(env['CONDA_EXE'], '../..');
  const folders = [
    home,
    path.join(home, '.conda'),
    path.join(configFolder(machine), 'conda'),
    env['MAMBA_ROOT_PREFIX'],
    root,
    '/etc/conda',
  ];
  return [env['MAMBARC'], env['CONDARC'], ...folders.flatMap(inFolder)];
}

function fromVariables({ env }: Machine): Condarc {
  const variable = (name: string): string | undefined => env[`MAMBA_${name}`] || env[`CONDA_${name}`] || undefined;
  return { channels: words(variable('CHANNELS')), channel_alias: variable('CHANNEL_ALIAS'), ssl_verify: variable('SSL_VERIFY') };
}

/** Takes the token out of `https://host/t/TOKEN/channel`. */
function channelAt(address: string, machine: Machine): Source {
  const source = sourceOf(expand(address, machine).replace(/\/+$/, ''), 'a conda channel', machine);
  const { url } = source;
  const token = url.protocol === 'file:' ? null : /\/t\/[^/]+(?=\/)/.exec(url.pathname);
  if (token === null) return source;
  url.pathname = url.pathname.replace(token[0], '');
  return { ...source, token: token[0], tokenAt: token.index };
}

/** `defaults` counts only where `default_channels` defines it: Anaconda's own repository needs a licence. */
export function readCondaSources(machine: Machine): CondaSources {
  const settings = [
    fromVariables(machine),
    ...parseFiles(machine, filesOf(machine), (text) => Condarc.parse(parse(text, { logLevel: 'error' })) ?? {}),
  ];
  const first = <T>(read: (each: Condarc) => T | null | undefined): T | undefined =>
    settings.map(read).find((value) => value != null) ?? undefined;
  const listed = settings.flatMap(({ channels }) => channels ?? []).filter((name) => name !== 'nodefaults');
  const defaults = first((each) => each.default_channels) ?? [];
  const byName = new Map<string, string | undefined>();
  for (const entry of (listed.length === 0 ? ['defaults'] : listed).flatMap((name) => (name === 'defaults' ? defaults : name))) {
    const isAddress = entry.includes('://') || entry.startsWith('/');
    // A lock names the channel by the last part of its address, which mirrors of it have in common.
    const name = isAddress ? path.basename(channelAt(entry, machine).url.pathname).replace(/^\W+|[^\w.-]/g, '') || 'channel' : entry;
    let unique = name;
    if (isAddress) for (let n = 2; byName.has(unique) && byName.get(unique) !== entry; n++) unique = `${name}-${n}`;
    if (!byName.has(unique)) byName.set(unique, isAddress ? entry : undefined);
  }
  const own = <T>(of: Readonly<Record<string, T>> | null | undefined, name: string): T | undefined =>
    of && Object.hasOwn(of, name) ? of[name] : undefined;
  const verify = first((each) => each.ssl_verify);
  const proxy = first(({ proxy_servers: servers }) => servers?.['https'] ?? servers?.['http']);
  return {
    channels: byName.size === 0 ? ['conda-forge'] : [...byName.keys()],
    channel(name) {
      const base = first((each) => own(each.custom_channels, name)) ?? first((each) => each.channel_alias) ?? DEFAULT_ALIAS;
      return channelAt(
        byName.get(name) ?? first((each) => own(each.mirrored_channels, name)?.[0]) ?? `${base.replace(/\/+$/, '')}/${name}`,
        machine,
      );
    },
    proxy: proxy && expand(proxy, machine),
    authorities: [typeof verify === 'string' ? verify : undefined],
  };
}
