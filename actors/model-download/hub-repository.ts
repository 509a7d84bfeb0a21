import { z } from 'zod';

import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import type { PullModel } from '#contract/inference/models.ts';
import { Quantization } from '#contract/inference/quantization.ts';
import { isWeightFile } from '#contract/inference/safetensors-folder.ts';
import { parseJson } from '#contract/json-value.ts';
import { Sha256 } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { retryRequest, type Try } from '#runtime/net/resumable.ts';

import type { Remote } from './download.ts';
import { get, type HttpSession, retryPolicy } from './http-requests.ts';
import { type ModelSource, type RepositorySource, resolveUrl } from './model-source.ts';
import { chooseModelFile, chooseProjector, hasModelFile } from './quantizations.ts';
import type { SafetensorsRepository } from './safetensors-pull.ts';

/** A page of `GET /api/models/{repository}/tree/{revision}` (https://huggingface.co/docs/hub/api). */
const TreePage = z.array(
  z.object({
    type: z.string(),
    path: z.string(),
    size: z.number().int().nonnegative().catch(0),
    /** Git's hash of the file. */
    oid: z.string().catch(''),
    /** For a large file. A gated repository hides its hash from users without access. */
    lfs: z.object({ oid: Sha256 }).optional().catch(undefined),
  }),
);
type Entry = z.infer<typeof TreePage>[number];

/** The hub lists 1,000 entries per page. */
const MAX_PAGES = 100;
const MAX_PAGE_BYTES = 16 * 1024 ** 2;

export interface RemoteFile {
  readonly url: string;
  /** The file's path, if it was chosen from a repository. */
  readonly file?: string;
}

/**
 * What to download. From a repository, that is a GGUF model with its projector if it has one, or with `asProjector` only the projector.
 * If it has no such GGUF model, it is the repository's safetensors or its ONNX graph.
 *
 * @throws GridError BAD_REQUEST when the repository is not accessible or has no matching file; MODEL_FAILED when the hub fails
 */
export async function resolveSource(
  session: HttpSession,
  source: ModelSource,
  { asProjector = false, engine }: Pick<PullModel, 'asProjector' | 'engine'> = {},
): Promise<(RemoteFile & { readonly projector?: RemoteFile }) | SafetensorsRepository> {
  if ('url' in source && engine === 'onnx')
    throw new GridError('BAD_REQUEST', 'a GGUF file determines its own engine', { path: 'engine', fix: 'give hf:OWNER/REPOSITORY' });
  if ('url' in source) return { url: source.url };
  const { hubUrl, repository, revision, quantization } = source;
  const remote = (file: string): RemoteFile => ({ url: resolveUrl(hubUrl, repository, revision, file), file });
  const entries = await listFiles(session, source);
  const paths = entries.map(({ path }) => path);
  if (engine === 'onnx' || (!hasModelFile(paths, quantization) && (paths.some(isWeightFile) || paths.includes(ONNX_FILES.graph)))) {
    // The hashes of the listing also ensure that all weights belong to one commit.
    const remoteOf = ({ path, size, oid, lfs }: Entry): Remote => ({
      url: remote(path).url,
      size,
      etag: oid,
      ...(lfs && { sha256: lfs.oid }),
    });
    const files = new Map(entries.filter(({ size }) => size > 0).map((entry) => [entry.path, remoteOf(entry)]));
    return { repository, files, engine, quantize: conversionType(source) };
  }
  const model = chooseModelFile(repository, paths, quantization);
  const projector = chooseProjector(paths, model);
  if (!asProjector) return { ...remote(model), ...(projector !== undefined && { projector: remote(projector) }) };
  if (projector !== undefined) return remote(projector);
  throw new GridError('BAD_REQUEST', `${repository} has no projector (mmproj) file`, { path: 'source', fix: 'give the projector’s file' });
}

function conversionType({ repository, quantization }: RepositorySource): Quantization | undefined {
  if (quantization === undefined || quantization === 'latest') return undefined;
  const known = Quantization.safeParse(quantization.toUpperCase());
  if (known.success) return known.data;
  throw new GridError('BAD_REQUEST', `${repository} has no GGUF file of ${quantization}, and its weights cannot be converted to that`, {
    path: 'source',
    fix: `choose one of ${Quantization.options.join(', ')}`,
  });
}

async function listFiles(session: HttpSession, { hubUrl, repository, revision }: RepositorySource): Promise<Entry[]> {
  const files: Entry[] = [];
  let url: string | undefined = `${hubUrl}/api/models/${repository}/tree/${encodeURIComponent(revision)}?recursive=true`;
  for (let pages = 0; url !== undefined; pages++) {
    if (pages === MAX_PAGES) {
      throw new GridError('BAD_REQUEST', `${repository} has too many files to list`, { fix: `give hf:${repository}/FILE.gguf` });
    }
    const pageUrl: string = url;
    const page: Page = await retryRequest(retryPolicy(session), (attempt) => readPage(session, pageUrl, attempt)).catch(asBadSource);
    files.push(...page.files);
    url = page.next;
  }
  return files;
}

interface Page {
  readonly files: readonly Entry[];
  readonly next: string | undefined;
}

async function readPage(session: HttpSession, pageUrl: string, attempt: Try): Promise<Page> {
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
  return { files: entries.data.filter(({ type }) => type === 'file'), next };
}

/** A refusal that blames the source is bad input, not a failed download. */
function asBadSource(error: unknown): never {
  if (!(error instanceof GridError) || error.path !== 'source') throw error;
  throw new GridError('BAD_REQUEST', error.message, { path: 'source', ...(error.fix !== undefined && { fix: error.fix }), cause: error });
}

function notAHub(): GridError {
  return new GridError('MODEL_FAILED', 'the hub did not answer with a list of files', {
    fix: 'check the coordinator’s HF_ENDPOINT and HTTP proxy, or give hf:OWNER/REPOSITORY/FILE.gguf',
  });
}
