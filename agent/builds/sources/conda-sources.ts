import path from 'node:path';

import { parse } from 'yaml';
import { z } from 'zod';

import { configFolder, expand, type BuilderMachine, parseFiles, words } from './settings.ts';
import { type Connection, hasCredentials, type PackageSource, sourceOf } from './source.ts';

const Addresses = z.record(z.string(), z.string()).nullish();
const Names = z.array(z.string()).nullish();
const Condarc = z
  .object({
    channels: Names,
    default_channels: Names,
    channel_alias: z.string().nullish(),
    custom_channels: Addresses,
    allowlist_channels: Names,
    whitelist_channels: Names,
    denylist_channels: Names,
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
  channel(name: string): PackageSource;
  /** Why builds may not use this channel, with the fix; undefined if they may. */
  refusalOf(name: string): string | undefined;
}

/** The first file takes precedence, as in conda's search path. */
function filesOf(machine: BuilderMachine): (string | undefined)[] {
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

function fromVariables({ env }: BuilderMachine): Condarc {
  const variable = (name: string): string | undefined => env[`MAMBA_${name}`] || env[`CONDA_${name}`] || undefined;
  return {
    channels: words(variable('CHANNELS')),
    allowlist_channels: words(variable('ALLOWLIST_CHANNELS')),
    denylist_channels: words(variable('DENYLIST_CHANNELS')),
    channel_alias: variable('CHANNEL_ALIAS'),
    ssl_verify: variable('SSL_VERIFY'),
  };
}

const isAddress = (entry: string): boolean => entry.includes('://') || entry.startsWith('/');

/** Takes the token out of `https://host/t/TOKEN/channel`. */
function channelAt(address: string, machine: BuilderMachine): PackageSource {
  const source = sourceOf(expand(address, machine).replace(/\/+$/, ''), 'a conda channel', machine);
  const { url } = source;
  const token = url.protocol === 'file:' ? null : /\/t\/[^/]+(?=\/)/.exec(url.pathname);
  if (token === null) return source;
  url.pathname = url.pathname.replace(token[0], '');
  return { ...source, token: token[0], tokenAt: token.index };
}

/**
 * The address of the mirror of conda-forge, for a client's command line. Undefined if the client must find the channel by its name: it
 * reads more files than `readCondaSources` does, and every user can read credentials in a command line.
 */
export function mirrorOfCondaForge(sources: CondaSources): string | undefined {
  const source = sources.channel('conda-forge');
  return hasCredentials(source) || source.url.href === `${DEFAULT_ALIAS}/conda-forge` ? undefined : source.url.href;
}

/** `defaults` counts only where `default_channels` defines it: Anaconda's own repository needs a licence. */
export function readCondaSources(machine: BuilderMachine): CondaSources {
  const settings = [
    fromVariables(machine),
    ...parseFiles(machine, filesOf(machine), (text) => Condarc.parse(parse(text, { logLevel: 'error' })) ?? {}),
  ];
  const first = <T>(read: (each: Condarc) => T | null | undefined): T | undefined =>
    settings.map(read).find((value) => value != null) ?? undefined;
  const listed = settings.flatMap(({ channels }) => channels ?? []).filter((name) => name !== 'nodefaults');
  const defaults = first((each) => each.default_channels) ?? [];
  const byName = new Map<string, string | undefined>();
  const withDefaults = (entries: readonly string[]): string[] => entries.flatMap((entry) => (entry === 'defaults' ? defaults : entry));
  for (const entry of withDefaults(listed.length === 0 ? ['defaults'] : listed)) {
    // A lock names the channel by the last part of its address, which mirrors of it have in common.
    const name = isAddress(entry) ? path.basename(channelAt(entry, machine).url.pathname).replace(/^\W+|[^\w.-]/g, '') || 'channel' : entry;
    let unique = name;
    if (isAddress(entry)) for (let n = 2; byName.has(unique) && byName.get(unique) !== entry; n++) unique = `${name}-${n}`;
    if (!byName.has(unique)) byName.set(unique, isAddress(entry) ? entry : undefined);
  }
  const own = <T>(of: Readonly<Record<string, T>> | null | undefined, name: string): T | undefined =>
    of && Object.hasOwn(of, name) ? of[name] : undefined;
  const verify = first((each) => each.ssl_verify);
  const proxy = first(({ proxy_servers: servers }) => servers?.['https'] ?? servers?.['http']);
  const channels = byName.size === 0 ? ['conda-forge'] : [...byName.keys()];
  const configured = (name: string): string | undefined => {
    const base = first((each) => own(each.custom_channels, name)) ?? first((each) => each.channel_alias);
    return byName.get(name) ?? first((each) => own(each.mirrored_channels, name)?.[0]) ?? (base && `${base.replace(/\/+$/, '')}/${name}`);
  };
  const channel = (name: string): PackageSource => channelAt(configured(name) || `${DEFAULT_ALIAS}/${name}`, machine);
  const isAmong = (entries: readonly string[], name: string): boolean =>
    withDefaults(entries).some(
      (entry) => (isAddress(entry) ? channelAt(entry, machine) : channel(entry)).url.href === channel(name).url.href,
    );
  const allowed = settings.flatMap((each) => each.allowlist_channels ?? each.whitelist_channels ?? []);
  const denied = settings.flatMap((each) => each.denylist_channels ?? []);
  return {
    channels,
    channel,
    refusalOf(name) {
      const refusal = (reason: string, fix: string): string =>
        `the builder does not allow the channel ${name}: ${reason}. Fix: use another channel, or an admin can ${fix} in its .condarc`;
      if (isAmong(denied, name)) return refusal('it is on its denylist', 'remove it from denylist_channels');
      if (allowed.length > 0)
        return isAmong(allowed, name) ? undefined : refusal('it is not on its allowlist', 'add it to allowlist_channels');
      // A job must not open the public server to a builder that its admin has confined to a mirror.
      if (configured(name) || channels.some((each) => channel(each).url.origin === DEFAULT_ALIAS)) return undefined;
      return refusal(`its channels are ${channels.join(', ')}`, 'add it to custom_channels or set channel_alias');
    },
    proxy: proxy && expand(proxy, machine),
    authorities: [typeof verify === 'string' ? verify : undefined],
  };
}
