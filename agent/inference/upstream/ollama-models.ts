import { z } from 'zod';

import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import type { HttpClient } from '../http-engine/http-client.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/**
 * Finds the context of Ollama's models: a model's `num_ctx` parameter or else the server's default, and at most the trained length. The default
 * depends on the server's GPUs and environment, and only a loaded model shows it.
 */

/** Ollama's default on the smallest machines. */
const SMALLEST_DEFAULT = 4_096;
const QUERY_TIMEOUT_MS = 10_000;
/** The total time for loading models to find the server's default context. */
const LOAD_TIMEOUT_MS = 60_000;

const Tags = z.object({
  models: z.array(z.object({ name: z.string(), size: z.number(), digest: z.string().max(100).optional() })).max(10_000),
});
const Running = z.object({ models: z.array(z.object({ name: z.string(), context_length: z.number().int().optional() })) });
const Shown = z.object({
  modelfile: z.string().default(''),
  details: z.object({ parent_model: z.string().optional() }).optional(),
  parameters: z.string().default(''),
  model_info: z.record(z.string(), z.unknown()).nullish(),
  capabilities: z.array(z.string()).optional(),
  remote_host: z.string().optional(),
});

interface Model {
  readonly name: string;
  readonly size: number;
  /** As `weightsOf`. */
  readonly weights: string | undefined;
  readonly trained: number;
  /** Undefined if the server's default applies. */
  readonly configured: number | undefined;
  readonly can: (capability: string) => boolean;
  readonly listsCapabilities: boolean;
}

const BLOB = /^(FROM|ADAPTER) .*[/\\](sha256-[\da-f]{64})$/gm;
const MAX_KNOWN_DIGESTS = 1_000;
const weightsByDigest = new Map<string, string>();

/**
 * A hash of the model's files, template and parameters. The digest of its manifest also covers the path from which `ollama create` has read
 * it, and so differs between machines.
 */
export function weightsOf(modelfile: string, digest: string): string {
  if (modelfile.search(BLOB) < 0) return digest;
  const lines = modelfile.slice(modelfile.search(BLOB)).replaceAll(BLOB, '$1 $2').split('\n');
  // Ollama prints the parameters in any order.
  const { parameters = [], rest = [] } = Object.groupBy(lines, (line) => (line.startsWith('PARAMETER ') ? 'parameters' : 'rest'));
  return sha256Hex(Buffer.from([...rest, ...parameters.sort()].join('\n')));
}

async function show(http: HttpClient, { name, size, digest }: z.infer<typeof Tags>['models'][number]): Promise<Model> {
  const shown = await http.post('/api/show', { model: name }, Shown, AbortSignal.timeout(QUERY_TIMEOUT_MS));
  const info = shown.model_info ?? {};
  const length = info[`${String(info['general.architecture'])}.context_length`];
  const trained = typeof length === 'number' && length > 0 ? length : Infinity;
  const parameter = Number(/^num_ctx\s+(\S+)/m.exec(shown.parameters)?.[1]);
  // A cloud model runs with its full context.
  const remote = shown.remote_host !== undefined && trained < Infinity ? trained : undefined;
  const can = (capability: string): boolean => shown.capabilities?.includes(capability) ?? true;
  // Versions of Ollama may print a Modelfile differently, so a pulled model keeps its digest.
  const isImported = /[/\\]sha256-/.test(shown.details?.parent_model ?? '');
  if (digest !== undefined) weightsByDigest.set(digest, isImported ? weightsOf(shown.modelfile, digest) : digest);
  evictOldest(weightsByDigest, MAX_KNOWN_DIGESTS);
  return {
    name,
    size,
    weights: digest && weightsByDigest.get(digest),
    trained,
    configured: parameter > 0 ? parameter : remote,
    can,
    listsCapabilities: shown.capabilities !== undefined,
  };
}

/** Loads as few and as small models as possible. The result is a lower bound if no model exceeds the default, or a chat model fails to load. */
async function defaultContext(http: HttpClient, models: readonly Model[]): Promise<number> {
  const signal = AbortSignal.timeout(LOAD_TIMEOUT_MS);
  const running = async (): Promise<z.infer<typeof Running>['models']> => (await http.get('/api/ps', Running, signal)).models;
  const loaded = new Set((await running().catch(() => [])).map(({ name }) => name));
  const candidates = models
    .filter(({ configured, can }) => configured === undefined && (can('completion') || can('embedding')))
    .toSorted((a, b) => Number(loaded.has(b.name)) - Number(loaded.has(a.name)) || a.size - b.size);
  let atLeast = 0;
  for (const { name, trained, can } of candidates) {
    if (trained <= atLeast) continue;
    // A request without a prompt only loads the model, and reloads one that another client loaded with its own context.
    const now = await http
      .post(can('completion') ? '/api/generate' : '/api/embed', { model: name, stream: false, shift: false }, z.unknown(), signal)
      .then(running)
      .catch(() => []);
    const context = now.find((model) => model.name === name)?.context_length;
    if (context === undefined && !can('completion')) continue;
    if (context === undefined) break;
    if (context < trained) return context;
    atLeast = context;
  }
  return Math.max(atLeast, SMALLEST_DEFAULT);
}

/** Older releases list no capabilities, so their models seem to have all. */
function kindOf(can: Model['can']): UpstreamTraits['modelKind'] {
  if (can('completion') === can('embedding')) return undefined;
  return can('completion') ? 'chat' : 'embeddings';
}

/** @param http for the server's root @throws ServedError */
export async function ollamaWeights(http: HttpClient, model: string | undefined, signal: AbortSignal): Promise<string | undefined> {
  const tag = (await http.get('/api/tags', Tags, signal)).models.find(({ name }) => name === model);
  if (tag?.digest === undefined) return undefined;
  // A model that cannot be shown counts as changed.
  if (!weightsByDigest.has(tag.digest)) await show(http, tag).catch(() => undefined);
  return weightsByDigest.get(tag.digest) ?? tag.digest;
}

/**
 * The traits of each model by name, or null if the server is not Ollama.
 *
 * @param http for the server's root
 */
export async function ollamaModels(http: HttpClient): Promise<ReadonlyMap<string, UpstreamTraits> | null> {
  const tags = await http.get('/api/tags', Tags, AbortSignal.timeout(QUERY_TIMEOUT_MS)).catch(() => null);
  if (tags === null) return null;
  const models: Model[] = [];
  // A model that cannot be shown is used like one of an unknown server.
  for (const tag of tags.models)
    models.push(
      ...(await show(http, tag).then(
        (model) => [model],
        () => [],
      )),
    );
  const fallback = await defaultContext(http, models);
  return new Map(
    models.map(({ name, weights, trained, configured = fallback, can, listsCapabilities }) => [
      name,
      {
        kind: 'ollama',
        weights,
        contextSize: Math.min(configured, trained),
        takesImages: listsCapabilities ? can('vision') : undefined,
        canReason: can('thinking'),
        ...(listsCapabilities && can('tools') && { listsTools: true }),
        modelKind: kindOf(can),
      },
    ]),
  );
}
