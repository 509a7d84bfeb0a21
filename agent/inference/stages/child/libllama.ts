import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { LibraryHandle } from 'koffi';

import { loadKoffi } from '#runtime/os/koffi.ts';

/**
 * Bindings of the libllama that node-llama-cpp ships, whose own add-on can neither take nor return hidden states. The structures are those
 * of `include/llama.h` in `RELEASE`, and change between releases. All calls are synchronous: the engine calls back for each node of its
 * graph, and from another thread each callback would wait for this one.
 */

const RELEASE = 'v0.9.0';

export const koffi = loadKoffi();

/** Calls run on a stack that koffi allocates, and the engine walks its graph recursively. */
koffi.config({ ...koffi.config(), sync_stack_size: 16 * 1024 * 1024 });

export type Pointer = bigint;
type Memory = Pointer | ArrayBufferView;
type Params = Record<string, number | boolean | Pointer | null>;

function struct(name: string, ...groups: readonly (readonly [type: string, members: string])[]): void {
  koffi.struct(name, Object.fromEntries(groups.flatMap(([type, members]) => members.split(' ').map((member) => [member, type]))));
}

struct(
  'llama_model_params',
  ['void *', 'devices tensor_buft_overrides'],
  ['int32_t', 'n_gpu_layers split_mode load_mode lazy_mode main_gpu'],
  ['void *', 'tensor_split progress_callback progress_callback_user_data kv_overrides'],
  ['bool', 'vocab_only check_tensors use_extra_bufts no_host no_alloc load_mtp'],
);
struct(
  'llama_context_params',
  ['uint32_t', 'n_ctx n_batch n_ubatch n_seq_max n_rs_seq n_outputs_max n_outputs_max_per_seq'],
  ['int32_t', 'n_threads n_threads_batch ctx_type rope_scaling_type pooling_type attention_type flash_attn_type'],
  ['float', 'rope_freq_base rope_freq_scale yarn_ext_factor yarn_attn_factor yarn_beta_fast yarn_beta_slow'],
  ['uint32_t', 'yarn_orig_ctx'],
  ['float', 'defrag_thold'],
  ['void *', 'cb_eval cb_eval_user_data'],
  ['int32_t', 'type_k type_v'],
  ['size_t', 'moe_cache_size'],
  ['void *', 'abort_callback abort_callback_data'],
  ['bool', 'embeddings offload_kqv no_perf op_offload swa_full kv_unified'],
  ['void *', 'samplers'],
  ['size_t', 'n_samplers'],
  ['void *', 'ctx_other'],
);
struct(
  'llama_model_quantize_params',
  ['int32_t', 'nthread ftype output_tensor_type token_embedding_type'],
  ['bool', 'allow_requantize quantize_output_tensor only_copy pure keep_split dry_run'],
  ['void *', 'imatrix kv_overrides tt_overrides prune_layers'],
  ['size_t', 'max_buf_size'],
);
struct('llama_batch', ['int32_t', 'n_tokens'], ['void *', 'token embd pos n_seq_id seq_id logits']);
struct('llama_token_data_array', ['void *', 'data'], ['size_t', 'size'], ['int64_t', 'selected'], ['bool', 'sorted']);
struct(
  'ggml_type_traits',
  ['const char *', 'type_name'],
  ['int64_t', 'blck_size blck_size_interleave'],
  ['size_t', 'type_size'],
  ['bool', 'is_quantized'],
  ['void *', 'to_float from_float_ref'],
);

export const CALLBACKS = {
  log: koffi.pointer(koffi.proto('void ggml_log_callback(int, const char *, void *)')),
  progress: koffi.pointer(koffi.proto('bool llama_progress_callback(float, void *)')),
  node: koffi.pointer(koffi.proto('bool ggml_backend_sched_eval_callback(void *, bool, void *)')),
};
export const TO_FLOAT = koffi.proto('void ggml_to_float_t(const void *, float *, int64_t)');

/** `llama_token_data_array`. Samplers filter and reorder its entries in place. */
export interface Candidates {
  data: Pointer;
  size: number;
  selected: number;
  sorted: boolean;
}

export type Libllama = ReturnType<typeof bind>;

/** @throws Error if the folder does not hold the libraries of `RELEASE` */
export function openLibllama(folder: string): Libllama {
  const metadata = JSON.parse(readFileSync(path.join(folder, '_nlcBuildMetadata.json'), 'utf8')) as {
    buildOptions: { llamaCpp: { release: string } };
  };
  const { release } = metadata.buildOptions.llamaCpp;
  if (release !== RELEASE) throw new Error(`stages need llama.cpp ${RELEASE}, and the installed engine has ${release}`);
  const files = readdirSync(folder);
  const load = (name: string): LibraryHandle => {
    const file = files.find((each) => new RegExp(`^(?:lib)?${name}\\.(?:.*\\.)?(?:so|dylib|dll)$`).test(each));
    if (file === undefined) throw new Error(`the engine's folder has no library ${name}`);
    return koffi.load(path.join(folder, file));
  };
  // In the order of their dependencies, because Windows does not search a library's own folder.
  return bind(load('ggml-base'), load('ggml'), load('llama'));
}

type NativeFunction<Arguments extends unknown[], Result> = (...args: Arguments) => Result;
type Declare = <Arguments extends unknown[], Result>(declaration: string) => NativeFunction<Arguments, Result>;

function bind(base: LibraryHandle, ggml: LibraryHandle, llama: LibraryHandle) {
  const from =
    (library: LibraryHandle): Declare =>
    (declaration) =>
      library.func(declaration) as never;
  const ofBase = from(base);
  const ofGgml = from(ggml);
  const of = from(llama);
  type P = Pointer;
  return {
    tensorName: ofBase<[P], string>('const char *ggml_get_name(void *)'),
    tensorBytes: ofBase<[P], number>('size_t ggml_nbytes(void *)'),
    readTensor: ofBase<[P, Memory, number, number], void>('void ggml_backend_tensor_get(void *, void *, size_t, size_t)'),
    writeTensor: ofBase<[P, Memory, number, number], void>('void ggml_backend_tensor_set(void *, const void *, size_t, size_t)'),
    typeTraits: ofBase<[number], P>('void *ggml_get_type_traits(int)'),
    deviceType: ofBase<[P], number>('int ggml_backend_dev_type(void *)'),

    loadBackEnds: ofGgml<[string], void>('void ggml_backend_load_all_from_path(const char *)'),
    loadBackEnd: ofGgml<[string], P | null>('void *ggml_backend_load(const char *)'),
    deviceCount: ofGgml<[], number>('size_t ggml_backend_dev_count()'),
    device: ofGgml<[number], P>('void *ggml_backend_dev_get(size_t)'),

    initialize: of<[], void>('void llama_backend_init()'),
    setLogger: of<[P | null, null], void>('void llama_log_set(void *, void *)'),

    quantizeDefaults: of<[], Params>('llama_model_quantize_params llama_model_quantize_default_params()'),
    quantize: of<[string, string, Params], number>(
      'uint32_t llama_model_quantize(const char *, const char *, llama_model_quantize_params *)',
    ),

    modelDefaults: of<[], Params>('llama_model_params llama_model_default_params()'),
    loadModel: of<[string, Params], P | null>('void *llama_model_load_from_file(const char *, llama_model_params)'),
    freeModel: of<[P], void>('void llama_model_free(void *)'),
    width: of<[P], number>('int32_t llama_model_n_embd(void *)'),
    inputWidth: of<[P], number>('int32_t llama_model_n_embd_inp(void *)'),
    layerCount: of<[P], number>('int32_t llama_model_n_layer(void *)'),
    window: of<[P], number>('int32_t llama_model_n_swa(void *)'),
    ropeType: of<[P], number>('int llama_model_rope_type(void *)'),
    isRecurrent: of<[P], boolean>('bool llama_model_is_recurrent(void *)'),
    isHybrid: of<[P], boolean>('bool llama_model_is_hybrid(void *)'),
    vocabulary: of<[P], P>('void *llama_model_get_vocab(void *)'),
    vocabularySize: of<[P], number>('int32_t llama_vocab_n_tokens(void *)'),
    isEndToken: of<[P, number], boolean>('bool llama_vocab_is_eog(void *, int32_t)'),

    contextDefaults: of<[], Params>('llama_context_params llama_context_default_params()'),
    createContext: of<[P, Params], P | null>('void *llama_init_from_model(void *, llama_context_params)'),
    freeContext: of<[P], void>('void llama_free(void *)'),
    setThreads: of<[P, number, number], void>('void llama_set_n_threads(void *, int32_t, int32_t)'),
    decode: of<[P, Params], number>('int32_t llama_decode(void *, llama_batch)'),
    logits: of<[P, number], P | null>('void *llama_get_logits_ith(void *, int32_t)'),

    memory: of<[P], P>('void *llama_get_memory(void *)'),
    clearMemory: of<[P, boolean], void>('void llama_memory_clear(void *, bool)'),
    removePositions: of<[P, number, number, number], boolean>('bool llama_memory_seq_rm(void *, int32_t, int32_t, int32_t)'),
    firstPosition: of<[P, number], number>('int32_t llama_memory_seq_pos_min(void *, int32_t)'),
    stateSize: of<[P, number, number], number>('size_t llama_state_seq_get_size_ext(void *, int32_t, uint32_t)'),
    saveState: of<[P, Memory, number, number, number], number>(
      'size_t llama_state_seq_get_data_ext(void *, void *, size_t, int32_t, uint32_t)',
    ),
    restoreState: of<[P, Memory, number, number, number], number>(
      'size_t llama_state_seq_set_data_ext(void *, const void *, size_t, int32_t, uint32_t)',
    ),

    greedy: of<[], P>('void *llama_sampler_init_greedy()'),
    draw: of<[number], P>('void *llama_sampler_init_dist(uint32_t)'),
    topK: of<[number], P>('void *llama_sampler_init_top_k(int32_t)'),
    topP: of<[number, number], P>('void *llama_sampler_init_top_p(float, size_t)'),
    minP: of<[number, number], P>('void *llama_sampler_init_min_p(float, size_t)'),
    temperature: of<[number], P>('void *llama_sampler_init_temp(float)'),
    penalties: of<[number, number, number, number, number], P>('void *llama_sampler_init_penalties(int32_t, int32_t, float, float, float)'),
    grammar: of<[P, string, string], P | null>('void *llama_sampler_init_grammar(void *, const char *, const char *)'),
    applySampler: of<[P, Candidates], void>('void llama_sampler_apply(void *, _Inout_ llama_token_data_array *)'),
    acceptToken: of<[P, number], void>('void llama_sampler_accept(void *, int32_t)'),
    freeSampler: of<[P], void>('void llama_sampler_free(void *)'),
  };
}

/** `enum ggml_backend_dev_type` */
const DEVICE = { cpu: 0, gpu: 1, integratedGpu: 2 } as const;

/**
 * Loads the back ends. The CPU's may already be there, if node-llama-cpp runs in this process.
 *
 * @param gpuFiles the libraries of a GPU back end, of which the first that loads is used. Metal needs none.
 * @throws Error if `needsGpu` is set and the back ends see no GPU
 */
export function loadBackEnds(lib: Libllama, folder: string, needsGpu: boolean, gpuFiles: readonly string[]): void {
  const types = (): number[] => Array.from({ length: lib.deviceCount() }, (_, index) => lib.deviceType(lib.device(index)));
  if (!types().includes(DEVICE.cpu)) lib.loadBackEnds(folder);
  const hasGpu = (): boolean => types().some((type) => type === DEVICE.gpu || type === DEVICE.integratedGpu);
  for (const file of gpuFiles) if (!hasGpu()) lib.loadBackEnd(file);
  if (needsGpu && !hasGpu()) throw new Error('the GPU back end does not load, or sees no GPU');
  lib.initialize();
}

/** An array outside the JavaScript heap, whose address can be stored in a structure. It lasts as long as the process. */
export interface NativeArray<View> {
  readonly address: Pointer;
  readonly view: View;
}

export function nativeArray<View>(
  View: { new (buffer: ArrayBuffer): View; readonly BYTES_PER_ELEMENT: number },
  length: number,
): NativeArray<View> {
  const bytes = length * View.BYTES_PER_ELEMENT;
  const address = koffi.alloc('uint8_t', bytes) as Pointer;
  return { address, view: new View(koffi.view(address, bytes)) };
}
