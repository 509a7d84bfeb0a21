import { stemOf } from '#contract/gguf/gguf-split.ts';
import { libraryNameFix, withHubScheme } from '#contract/inference/hub-names.ts';
import { GridError } from '#runtime/errors.ts';

/** One file, or the first part of a multi-part model. */
interface FileSource {
  /** The source as the user gave it, with a scheme. */
  readonly text: string;
  readonly url: string;
  /** The default name of the model. */
  readonly name: string;
}

/** A repository of a hub, from which a file is still to be chosen. */
export interface RepositorySource {
  readonly text: string;
  readonly hubUrl: string;
  /** `OWNER/NAME` */
  readonly repository: string;
  readonly revision: string;
  readonly quantization: string | undefined;
  readonly name: string;
}

export type ModelSource = FileSource | RepositorySource;

/** Hugging Face, or a mirror with the same API. */
export interface Hub {
  /** Without a trailing slash. */
  readonly url: string;
  readonly token: string | undefined;
}

const DEFAULT_HUB = 'https://huggingface.co';
/** Redirects to the default hub. A token would not follow that redirect. */
const SHORT_HUB = 'https://hf.co';

const FIX =
  'give hf:OWNER/REPOSITORY[:QUANT] or hf:OWNER/REPOSITORY/FILE.gguf (optionally with @REVISION), or an http(s) URL that ends with .gguf; upload a local file with `corpgrid models pull PATH` or the web UI’s Upload';
const SEGMENT = /^[\w.-]+$/;

/** Reads the values of `HF_ENDPOINT` and `HF_TOKEN`. An empty value counts as unset. */
export function hubOf(endpoint = '', token = ''): Hub {
  return { url: endpoint.trim().replace(/\/+$/, '') || DEFAULT_HUB, token: token.trim() || undefined };
}

/**
 * Reads `hf:OWNER/REPOSITORY[:QUANT][@REVISION]`, `hf:OWNER/REPOSITORY/PATH.gguf[@REVISION]` or an http(s) URL. The URL may be the
 * hub's page of a repository or a file.
 *
 * @throws GridError BAD_REQUEST with the known forms; BAD_CONFIGURATION when the source needs the hub and its URL is invalid
 */
export function parseModelSource(source: string, hubUrl: string = DEFAULT_HUB): ModelSource {
  const text = withHubScheme(source);
  if (text.startsWith('hf:')) return fromShortForm(text, checkedHubUrl(hubUrl));
  const given = (libraryNameFix(text) === undefined ? URL.parse(text) : null) ?? refuse(text, 'it has none of the known forms');
  if (given.protocol !== 'https:' && given.protocol !== 'http:') refuse(text, `the protocol ${given.protocol} is not supported`);
  // A password would end up in the log and in the list of models.
  if (given.username !== '' || given.password !== '') refuse('', 'a URL must not contain a password');
  const url = given.origin === SHORT_HUB ? new URL(given.href.replace(SHORT_HUB, DEFAULT_HUB)) : given;
  const address = `${url.origin}${url.pathname}`;
  const hub = [hubUrl, DEFAULT_HUB].find((known) => address.startsWith(`${known}/`));
  if (hub !== undefined) {
    const path = address.slice(hub.length + 1);
    const [, repository, revision = 'main'] = /^([^/]+\/[^/]+?)(?<!\.gguf)(?:\/tree\/([^/]+))?\/?$/i.exec(path) ?? [];
    if (repository !== undefined) return fromRepository(text, hub, repository, decoded(text, revision));
    url.pathname = new URL(`${hub}/${path.replace(/^([^/]+\/[^/]+)\/blob\//, '$1/resolve/')}`).pathname;
  }
  return { text, url: url.href, name: nameOfFile(text, decoded(text, url.pathname)) };
}

/**
 * The source with the type of `--quantize`, which means the same as `:QUANT`.
 *
 * @throws GridError BAD_REQUEST unless the source is a repository
 */
export function withQuantization(source: ModelSource, quantize: string | undefined): ModelSource {
  if (quantize === undefined) return source;
  if ('url' in source || (source.quantization ?? quantize).toUpperCase() !== quantize) {
    throw new GridError('BAD_REQUEST', `${JSON.stringify(source.text.slice(0, 200))} already names a GGUF file or a quantization`, {
      path: 'quantize',
      fix: 'give hf:OWNER/REPOSITORY, or download the file and give its path',
    });
  }
  const text = `${source.text} --quantize ${quantize}`;
  return fromRepository(text, source.hubUrl, `${source.repository}:${quantize}`, source.revision);
}

/** The URL that downloads a file of a repository. */
export function resolveUrl(hubUrl: string, repository: string, revision: string, path: string): string {
  return `${hubUrl}/${repository}/resolve/${encodeURIComponent(revision)}/${path.split('/').map(encodeURIComponent).join('/')}`;
}

function fromShortForm(text: string, hubUrl: string): ModelSource {
  const [path = '', revision = 'main', ...more] = text.replace(/^hf:(\/\/)?/, '').split('@');
  const [owner, name, ...file] = path.split('/');
  if (more.length > 0) refuse(text, 'it has more than one revision');
  if (name === undefined) refuse(text, 'it needs an owner and a repository');
  if (file.length === 0) return fromRepository(text, hubUrl, path, decoded(text, revision));
  checkSegments(text, `${path}/${decoded(text, revision)}`);
  return { text, url: resolveUrl(hubUrl, `${owner}/${name}`, decoded(text, revision), file.join('/')), name: nameOfFile(text, path) };
}

function fromRepository(text: string, hubUrl: string, path: string, revision: string): RepositorySource {
  const [repository = '', quantization, ...more] = path.split(':');
  if (more.length > 0) refuse(text, 'it has more than one quantization');
  checkSegments(text, [repository, revision, quantization ?? 'default'].join('/'));
  const stem = repository.slice(repository.indexOf('/') + 1).replace(/(?<=.)[-_.]gguf$/i, '');
  const name = checkedName(text, quantization === undefined ? stem : `${stem}:${quantization}`);
  return { text, hubUrl, repository, revision, quantization, name };
}

function checkedHubUrl(hubUrl: string): string {
  const url = URL.parse(hubUrl);
  if (url !== null && /^https?:$/.test(url.protocol) && `${url.username}${url.password}${url.search}${url.hash}` === '') return hubUrl;
  throw new GridError('BAD_CONFIGURATION', 'the coordinator’s HF_ENDPOINT is not an http(s) URL without a password or a query', {
    fix: `restart the coordinator with a value such as ${DEFAULT_HUB}`,
  });
}

function checkSegments(text: string, path: string): void {
  for (const segment of path.split('/')) {
    if (!SEGMENT.test(segment) || segment === '.' || segment === '..')
      refuse(text, `${JSON.stringify(segment)} is not a valid path segment`);
  }
}

function decoded(text: string, encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return refuse(text, 'it has an invalid % escape');
  }
}

function nameOfFile(text: string, path: string): string {
  const file = path.split('/').at(-1) ?? '';
  if (!/\.gguf$/i.test(file)) refuse(text, 'the file does not end with .gguf');
  return checkedName(text, stemOf(file));
}

function checkedName(text: string, name: string): string {
  if (/^[\w.:-]{1,120}$/.test(name)) return name;
  return refuse(text, 'its name has more than 120 characters, or others than letters, digits, dot, dash, colon and underscore');
}

function refuse(text: string, why: string): never {
  throw new GridError('BAD_REQUEST', `${JSON.stringify(text.slice(0, 200))} is not a model to pull: ${why}`, {
    path: 'source',
    fix: libraryNameFix(text) ?? FIX,
  });
}
