import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import path from 'node:path';

import { z } from 'zod';

import { controlNamesOf } from '#agent/inference/chat/control-names.ts';
import { ExitCause, isCrash } from '#agent/inference/engine-crash.ts';
import type { EngineEvents, StartEngine } from '#agent/inference/engine.ts';
import { readModelFrame, readModelPurpose, readModelTokens } from '#agent/inference/gguf-header.ts';
import { hostEnvironment } from '#agent/inference/host-environment.ts';
import type { LoadOptions } from '#agent/inference/host-protocol.ts';
import { readLines } from '#agent/inference/llama-cpp/forked-host.ts';
import type { ModelFile } from '#agent/inference/model-file.ts';
import { maxBytes } from '#agent/inference/model-process.ts';
import { biasProblem } from '#agent/inference/token-sampler.ts';
import { allocatedCores } from '#agent/telemetry/allocation.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import type { ModelPurpose } from '#contract/gguf/gguf-purpose.ts';
import { checkpointLimitsOf, CHECKPOINTS, estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { textDigestOf } from '#contract/receipts/answer-receipt.ts';
import type { Host } from '#runtime/actor/host.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { lowerPriority } from '#runtime/os/priority.ts';

import { createHttpClient, type HttpClient, ServedError } from '../http-engine/http-client.ts';
import { tolerateSilence } from '../http-engine/long-silence.ts';
import { type ServedBackend, serveEngine } from '../http-engine/served-engine.ts';
import { threadShare } from '../thread-share.ts';
import { freePort } from './free-port.ts';
import { type LlamaTraits, prepareCompletion } from './llama-chat.ts';
import { completeByLlama, traitsOf } from './llama-completion.ts';
import { encodeByLlama } from './llama-encoding.ts';
import { completeWithImages, type ImageServer } from './llama-images.ts';
import { checkedValues, runTokenizerTask, serverTokenizer } from './llama-tokens.ts';
import { guardServer } from './server-guard.ts';
import { ServerSlots } from './server-slots.ts';
import { checkVocabulary, type VocabularySample } from './vocabulary-check.ts';

/** The interval of the health checks while the server loads its model. */
const POLL_MS = 100;
const ALL_GPU_LAYERS = '999';
/** Extra HTTP threads, which cost almost nothing while idle. */
const SPARE_THREADS = 8;

export interface LlamaServerOptions {
  readonly host: Host;
  /** The path of the llama-server executable. */
  readonly program: string;
  readonly file: ModelFile;
  /** The load fails unless the server agrees with this sample of the vocabulary. */
  readonly vocabulary?: VocabularySample;
  /** Whether an interactive user may use this machine. */
  readonly mayBeUsed?: boolean;
  /** Runs the server at normal instead of low priority. */
  readonly isDedicated?: boolean;
}

const Healthy = z.object({ status: z.literal('ok') });
const Props = z.object({
  build_info: z.string().default('unknown'),
  default_generation_settings: z.object({ n_ctx: z.number().int().positive() }),
  chat_template: z.string().default(''),
  bos_token: z.string().default(''),
  eos_token: z.string().default(''),
  media_marker: z.string().default('<__media__>'),
});

/** Starts a llama-server for one model, on a free loopback port and with a random API key. */
export function llamaServer(options: LlamaServerOptions): StartEngine {
  return (events, visible) => serveEngine(options.host, events, (onExit) => createBackend({ ...options, visible }, events, onExit));
}

const FIXED_FLAGS = ['--jinja', '--offline', '--no-webui', '--no-slots'];

type Launch = LlamaServerOptions & { readonly visible: Readonly<Record<string, string>> | undefined };

function createBackend(
  { host, program, file, vocabulary, mayBeUsed = false, isDedicated = false, visible }: Launch,
  events: EngineEvents,
  onExit: EngineEvents['onExit'],
): ServedBackend {
  let child: ChildProcess | undefined;
  let http: HttpClient | undefined;
  let closed = false;
  const exitCause = new ExitCause();
  let loadedContext: number | undefined;
  let isCausal = false;
  let traits: LlamaTraits | undefined;
  let slots: ServerSlots | undefined;
  /** Undefined without a projector. */
  let imageServer: ImageServer | undefined;

  function start(port: number, key: string, load: LoadOptions): void {
    const { modelPath, contextSize, sequences, threads, gpu, adapter, offload, kvCache = 'f16' } = load;
    isCausal = readModelFrame(modelPath).entries.get(`${file.header.architecture}.attention.causal`) !== false;
    const settings: Record<string, string> = {
      '--model': modelPath,
      '--host': '127.0.0.1',
      '--port': String(port),
      '--ctx-size': String(contextSize * sequences),
      '--parallel': String(sequences),
      // The server cannot change its thread count later, so it leaves cores free for a user who may return.
      '--threads': String(threadShare({ cores: allocatedCores(), alone: threads, models: 1, isInUse: mayBeUsed })),
      '--n-gpu-layers': gpu === false ? '0' : String(offload?.gpuLayers ?? ALL_GPU_LAYERS),
      ...(offload !== undefined && offload.cpuExpertLayers > 0 && { '--n-cpu-moe': String(offload.cpuExpertLayers) }),
      '--cache-type-k': kvCache,
      '--cache-type-v': kvCache,
      // A relative path, because a colon, as after a Windows drive letter, would end it.
      ...(adapter && { '--lora-scaled': `${path.relative('', adapter.path)}:${adapter.scale}` }),
    };
    const purpose = readModelPurpose(modelPath);
    const args = [...Object.entries(settings).flat(), ...purposeFlags(purpose, contextSize), ...FIXED_FLAGS];
    // Without layers, the server would still compute large batches on a GPU.
    args.push(...projectorFlags(load), ...(gpu === false ? ['--device', 'none'] : []));
    const env = {
      ...hostEnvironment(process.env, visible),
      // On the command line, the key would be visible to every process of the machine.
      LLAMA_API_KEY: key,
      // By default the server caches up to 8 GiB of all tenants' prompts, outside the memory estimate. Releases without this cache would
      // reject the flag, but ignore the variable.
      LLAMA_ARG_CACHE_RAM: '0',
      // For sliding-window and recurrent models, the default is 32 checkpoints per generation, often 100 MB each.
      LLAMA_ARG_CTX_CHECKPOINTS: String(checkpointLimitsOf(file.header, load).count || CHECKPOINTS.min),
      // Each running or waiting completion takes an HTTP thread, and one must stay free for health checks.
      LLAMA_ARG_THREADS_HTTP: String(2 * sequences + SPARE_THREADS),
    };
    // A separate process group, so that Ctrl-C reaches only the agent, which lets running completions finish.
    const started = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'], detached: process.platform !== 'win32' });
    child = started;
    const allowedBytes = maxBytes(memoryOf(load) + (offload?.cpuBytes ?? 0), load.overheadBytes);
    if (!isDedicated) lowerPriority(started.pid);
    guardServer(started, allowedBytes, (usedBytes) => events.onMessage({ type: 'outgrown', usedBytes, allowedBytes }));
    const exit = (how: string, crashed = false): void => onExit(exitCause.explain(how), crashed);
    started.on('exit', (code, signal) =>
      exit(signal === null ? `llama-server ended with code ${code}` : `llama-server ended by ${signal}`, isCrash(code, signal)),
    );
    started.on('error', (error) => {
      if (started.pid === undefined) exit(`llama-server could not be started: ${error.message}`);
    });
    for (const stream of [started.stdout, started.stderr]) {
      readLines(stream, (line) => {
        exitCause.read(line);
        events.onLine(line);
      });
    }
  }

  function memoryOf({ contextSize, sequences, kvCache, adapter, projector, offload, gpu }: LoadOptions): number {
    const use = { contextSize, sequences, kvCache };
    const offGpu = gpu === 'cuda' || gpu === 'vulkan' ? sequences * checkpointLimitsOf(file.header, use).bytes : 0;
    return (offload?.gpuBytes ?? estimateModelMemory(file.header, use) - offGpu) + (adapter?.size ?? 0) + projectorMemory(projector);
  }

  const checkHealth = async (signal: AbortSignal): Promise<unknown> => http?.get('/health', Healthy, signal);

  async function waitUntilHealthy(client: HttpClient, signal: AbortSignal): Promise<void> {
    for (;;) {
      signal.throwIfAborted();
      const refused = await client.get('/health', Healthy, signal).then(
        () => null,
        (error: unknown) => error,
      );
      if (refused === null) return;
      // The server refuses connections until it listens, and responds with 503 while it loads.
      if (!(refused instanceof ServedError)) throw refused;
      await new Promise<void>((resolve) => void host.scheduler.after(POLL_MS, resolve));
    }
  }

  return {
    get pid() {
      return child?.pid;
    },
    async open(load, signal) {
      const key = randomBytes(24).toString('hex');
      const port = await freePort();
      if (closed) throw new Error('it was unloaded meanwhile');
      start(port, key, load);
      slots = new ServerSlots(load.sequences);
      http = createHttpClient(`http://127.0.0.1:${port}`, key);
      await waitUntilHealthy(http, signal);
      if (vocabulary !== undefined) await checkVocabulary(http, vocabulary, signal);
      const props = await http.get('/props', Props, signal);
      const controlNames = controlNamesOf(readModelTokens(load.modelPath));
      loadedContext = props.default_generation_settings.n_ctx;
      traits = await traitsOf(http, { template: props.chat_template, bos: props.bos_token, eos: props.eos_token, controlNames }, signal);
      const proof = { engine: `llama-server ${props.build_info}`.slice(0, 200), template: textDigestOf(props.chat_template, sha256) };
      imageServer = load.projector && { host, http, slots, ping: checkHealth, controlNames, proof, traits, marker: props.media_marker };
      return { memoryBytes: memoryOf(load), contextSize: loadedContext };
    },
    complete(completion) {
      if (http === undefined) throw new ServedError('NOT_READY', 'llama-server is not running');
      // The server would silently ignore a bias on a token outside the vocabulary.
      const problem = biasProblem(completion.request.sampling, file.header.vocabularySize);
      if (problem !== null) throw new ServedError('PROMPT', problem);
      if (imageServer !== undefined && hasImages(completion.request)) return completeWithImages(imageServer, completion);
      const client = http;
      // The server reports its progress only between batches, which may take minutes on a CPU.
      return tolerateSilence({ host, ping: checkHealth }, completion, (watched) => completeByLlama(client, watched, traits, slots));
    },
    checkHealth,
    async compute(task) {
      if (http === undefined) throw new ServedError('NOT_READY', 'llama-server is not running');
      if (task.task.kind === 'tokenize' || task.task.kind === 'detokenize') {
        await runTokenizerTask(http, task.task, { size: file.header.vocabularySize, isSpaced: traits?.isSpaced ?? false }, task);
        return 0;
      }
      if (task.task.kind === 'tokenize-prompt') {
        const { prompt } = await prepareCompletion(http, task.task.request, traits ?? { thoughts: null, isSpaced: false }, task.signal);
        task.values(checkedValues({ tokens: [...prompt] }));
        return 0;
      }
      const client = http;
      const tokenizer = { ...serverTokenizer(http, loadedContext, task.signal), readsNamesAsText: isCausal };
      return tolerateSilence({ host, ping: checkHealth }, task, (watched) =>
        encodeByLlama(client, file.header.architecture, tokenizer, watched),
      );
    },
    close(how) {
      closed = true;
      if (child === undefined) host.scheduler.microtask(() => onExit('llama-server was not started'));
      else child.kill(how === 'kindly' ? 'SIGTERM' : 'SIGKILL');
    },
  };
}

function projectorFlags({ projector, gpu }: LoadOptions): string[] {
  if (projector === undefined) return [];
  // By default the projector goes to a GPU even if the model does not.
  return ['--mmproj', projector.path, ...(gpu === false ? ['--no-mmproj-offload'] : [])];
}

/** An embedding or reranking server does nothing else, and reads each text in one batch. */
function purposeFlags(purpose: ModelPurpose, contextSize: number): string[] {
  if (purpose === 'text') return [];
  const size = String(contextSize);
  return [purpose === 'scores' ? '--reranking' : '--embeddings', '--batch-size', size, '--ubatch-size', size];
}
