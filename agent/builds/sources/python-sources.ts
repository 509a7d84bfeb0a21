import path from 'node:path';

import { parse } from 'smol-toml';
import { z } from 'zod';

import { configFolder, type BuilderMachine, parseFiles, parseIni, words } from './settings.ts';
import { basicAuthorization, type Connection, type PackageSource, sourceOf } from './source.ts';

export interface PythonSources extends Connection {
  /** In the order in which they are searched. The last is the default index. Empty with `no-index`. */
  readonly indexes: readonly PackageSource[];
  readonly findLinks: readonly PackageSource[];
  /** By default uv takes a package from the first index that has its name, so that a public index cannot replace a private package. */
  readonly indexStrategy: string | undefined;
}

const PYPI = 'https://pypi.org/simple';

const Indexes = z.object({
  'index-url': z.string().optional(),
  'extra-index-url': z.array(z.string()).default([]),
  'find-links': z.array(z.string()).default([]),
  'no-index': z.boolean().optional(),
  'index-strategy': z.string().optional(),
});
const UvToml = Indexes.extend({
  index: z
    .array(z.object({ url: z.string(), name: z.string().optional(), default: z.boolean().optional(), explicit: z.boolean().optional() }))
    .default([]),
  pip: Indexes.optional(),
});

/** An index may be written `NAME=URL`. */
interface IndexSettings {
  readonly main: string | undefined;
  readonly extra: readonly string[];
  readonly findLinks: readonly string[];
  readonly hasNoIndex: boolean;
}

function uvSettings(machine: BuilderMachine): IndexSettings & Pick<PythonSources, 'indexStrategy'> {
  const { env } = machine;
  const given = env['UV_CONFIG_FILE'];
  const files = parseFiles(machine, given ? [given] : [path.join(configFolder(machine), 'uv/uv.toml'), '/etc/uv/uv.toml'], (text) =>
    UvToml.parse(parse(text)),
  );
  const sections = files.flatMap(({ pip, ...top }) => (pip === undefined ? [top] : [pip, top]));
  const named = files.flatMap(({ index }) => index).filter(({ explicit }) => explicit !== true);
  const written = ({ name, url }: (typeof named)[number]): string => (name === undefined ? url : `${name}=${url}`);
  const mains = [env['UV_DEFAULT_INDEX'], env['UV_INDEX_URL'], ...named.filter((index) => index.default).map(written)];
  return {
    main: [...mains, ...sections.map((each) => each['index-url'])].find(Boolean),
    extra: [
      ...words(`${env['UV_INDEX'] ?? ''} ${env['UV_EXTRA_INDEX_URL'] ?? ''}`, /\s+/),
      ...named.filter((index) => !index.default).map(written),
      ...sections.flatMap((each) => each['extra-index-url']),
    ],
    findLinks: [...words(env['UV_FIND_LINKS']), ...sections.flatMap((each) => each['find-links'])],
    hasNoIndex: sections.some((each) => each['no-index']),
    indexStrategy: [env['UV_INDEX_STRATEGY'], ...sections.map((each) => each['index-strategy'])].find(Boolean),
  };
}

function pipSettings(machine: BuilderMachine): (name: string) => string | undefined {
  const { env, home } = machine;
  const places = [
    env['PIP_CONFIG_FILE'],
    path.join(configFolder(machine), 'pip/pip.conf'),
    path.join(home, '.pip/pip.conf'),
    '/etc/pip.conf',
  ];
  const files = parseFiles(machine, places, parseIni);
  return (name) => {
    const keys = ['install', 'global'].flatMap((section) => [`${section}.${name}`, `${section}.${name.replaceAll('-', '_')}`]);
    return [env[`PIP_${name.toUpperCase().replaceAll('-', '_')}`], ...keys.flatMap((key) => files.map((file) => file.get(key)))].find(
      Boolean,
    );
  };
}

/** uv's settings, or pip's on a machine where uv has no sources of its own. */
export function readPythonSources(machine: BuilderMachine): PythonSources {
  const pip = pipSettings(machine);
  const uv = uvSettings(machine);
  const { main, extra, findLinks, hasNoIndex } =
    uv.main !== undefined || uv.extra.length + uv.findLinks.length > 0
      ? uv
      : {
          main: pip('index-url')?.trim(),
          extra: words(pip('extra-index-url'), /\s+/),
          findLinks: words(pip('find-links'), /\s+/),
          hasNoIndex: /^(1|true|yes|on)$/i.test(pip('no-index') ?? ''),
        };
  const source = (written: string): PackageSource => {
    const [, name = '', address = written] = /^([\w.-]+)=(.+)$/.exec(written) ?? [];
    const [user, password] = ['USERNAME', 'PASSWORD'].map(
      (part) => machine.env[`UV_INDEX_${name.toUpperCase().replaceAll(/\W/g, '_')}_${part}`],
    );
    return sourceOf(
      address,
      'a Python index',
      machine,
      (user ?? password) === undefined ? undefined : basicAuthorization(user ?? '', password ?? ''),
    );
  };
  return {
    indexes: hasNoIndex ? [] : [...extra, main ?? PYPI].map(source),
    findLinks: findLinks.map(source),
    indexStrategy: uv.indexStrategy,
    proxy: pip('proxy'),
    authorities: [pip('cert')],
  };
}
