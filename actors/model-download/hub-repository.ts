import { z } from 'zod';

import { GridError } from '#runtime/errors.ts';

import { type Attempt, get, type HttpSession, withRetries } from './http-session.ts';
import { type ModelSource, type RepositorySource, resolveUrl } from './model-source.ts';
import { chooseModelFile, chooseProjector } from './quantizations.ts';

/** A page of `GET /api/models/{repository}/tree/{revision}` (https://huggingface.co/docs/hub/api). */
const TreePage = z.array(z.object({ type: z.string(), path: z.string() }));

/** The hub lists 1,000 entries per page. */
const MAX_PAGES = 100;
const MAX_PAGE_BYTES = 16 * 1024 ** 2;

export interface RemoteFile {
  readonly url: string;
  /** The file's path, if it was chosen from a repository. */
  readonly file?: string;
}

/**
 * The file to download. From a repository, that is a model with its projector if it has one, or with `asProjector` only the projector.
 *
 * @throws GridError BAD_REQUEST when the repository is not accessible or has no matching file; MODEL_FAILED when the hub fails
 */
export async function resolveSource(
  session: HttpSession,
  source: ModelSource,
  asProjector = false,
): Promise<RemoteFile & { readonly projector?: RemoteFile }> {
  if ('url' in source) return { url: source.url };
  const { hubUrl, repository, revision, quantization } = source;
  const remote = (file: string): RemoteFile => ({ url: resolveUrl(hubUrl, repository, revision, file), file });
  const paths = await listFiles(session, source);
  const model = chooseModelFile(repository, paths, quantization);
  const projector = chooseProjector(paths, model);
  if (!asProjector) return { ...remote(model), ...(projector !== undefined && { projector: remote(projector) }) };
  if (projector !== undefined) return remote(projector);
  throw new GridError('BAD_REQUEST', `${repository} has no projector (mmproj) file`, { path: 'source', fix: 'give the projector’s file' });
}

async function listFiles(session: HttpSession, { hubUrl, repository, revision }: RepositorySource): Promise<string[]> {
  const paths: string[] = [];
  let url: string | undefined = `${hubUrl}/api/models/${repository}/tree/${encodeURIComponent(revision)}?recursive=true`;
  for (let pages = 0; url !== undefined; pages++) {
    if (pages === MAX_PAGES) {
      throw new GridError('BAD_REQUEST', `${repository} has too many files to list`, { fix: `give hf:${repository}/FILE.gguf` });
    }
    const pageUrl: string = url;
    const page: Page = await withRetries(session, (attempt) => readPage(session, pageUrl, attempt)).catch(asBadSource);
    paths.push(...page.paths);
    url = page.next;
  }
  return paths;
}

interface Page {
  readonly paths: readonly string[];
  readonly next: string | undefined;
}

async function readPage(session: HttpSession, pageUrl: string, attempt: Attempt): Promise<Page> {
  const { response, url } = await get(session, pageUrl, { accept: 'application/json' }, attempt.signal);
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of response.body ?? []) {
    attempt.progressed();
    if ((length += chunk.length) > MAX_PAGE_BYTES) throw notAHub();
    chunks.push(chunk);
  }
  const entries = TreePage.safeParse(parseJson(Buffer.concat(chunks).toString()));
  if (!entries.success) throw notAHub();
  const link = /<([^>]+)>\s*;\s*rel="?next"?/.exec(response.headers.get('link') ?? '')?.[1];
  // Only the cursor is used: a mirror passes on links that point to the hub behind it.
  const next = link === undefined ? undefined : new URL(new URL(link, url).search, url).href;
  return { paths: entries.data.filter(({ type }) => type === 'file').map(({ path }) => path), next };
}

/** A refusal that blames the source is bad input, not a failed download. */
function asBadSource(error: unknown): never {
  if (!(error instanceof GridError) || error.path !== 'source') throw error;
  throw new GridError('BAD_REQUEST', error.message, { path: 'source', ...(error.fix !== undefined && { fix: error.fix }), cause: error });
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

function notAHub(): GridError {
  return new GridError('MODEL_FAILED', 'the hub did not answer with a list of files', {
    fix: 'check the coordinator’s HF_ENDPOINT and HTTP proxy, or give hf:OWNER/REPOSITORY/FILE.gguf',
  });
}
