import path from 'node:path';
import { promisify } from 'node:util';

import koffi from 'koffi';

import { ggmlLibraries } from './ggml-libraries.ts';
import type { WhisperFile } from './whisper-file.ts';

/** Bindings of whisper.cpp's library. The structures are those of `include/whisper.h` in the release that speech-job.ts asks for. */

export type Pointer = bigint;
type Params = Record<string, number | boolean | string | Pointer | null>;

/** Times are hundredths of a second. */
export interface TokenData {
  readonly id: number;
  readonly plog: number;
  readonly t0: number;
  readonly t1: number;
}

export const BEAM_SEARCH = 1;
/** `whisper.run` returns this if it cannot enlarge its cache, and has then freed the state itself. */
export const NO_MEMORY_STATE_FREED = -7;
const LOG_ERROR = 4;

/** Calls run on a stack that koffi allocates, and the engine splits a prompt with a recursive regular expression. */
koffi.config({ ...koffi.config(), async_stack_size: 16 * 1024 * 1024, sync_stack_size: 16 * 1024 * 1024 });

function struct(name: string, ...groups: readonly (readonly [type: string, members: string])[]): void {
  koffi.struct(name, Object.fromEntries(groups.flatMap(([type, members]) => members.split(' ').map((member) => [member, type]))));
}

struct(
  'whisper_context_params',
  ['bool', 'use_gpu flash_attn'],
  ['int32_t', 'gpu_device'],
  ['bool', 'dtw_token_timestamps'],
  ['int32_t', 'dtw_aheads_preset dtw_n_top'],
  ['size_t', 'n_heads'],
  ['void *', 'heads'],
  ['size_t', 'dtw_mem_size'],
);
struct('whisper_model_loader', ['void *', 'context read eof close']);
struct('whisper_token_data', ['int32_t', 'id tid'], ['float', 'p plog pt ptsum'], ['int64_t', 't0 t1 t_dtw'], ['float', 'vlen']);
struct(
  'whisper_full_params',
  ['int32_t', 'strategy n_threads n_max_text_ctx offset_ms duration_ms'],
  ['bool', 'translate no_context no_timestamps single_segment print_special print_progress print_realtime print_timestamps'],
  ['bool', 'token_timestamps'],
  ['float', 'thold_pt thold_ptsum'],
  ['int32_t', 'max_len'],
  ['bool', 'split_on_word'],
  ['int32_t', 'max_tokens'],
  ['bool', 'debug_mode'],
  ['int32_t', 'audio_ctx'],
  ['bool', 'tdrz_enable'],
  ['const char *', 'suppress_regex initial_prompt'],
  ['bool', 'carry_initial_prompt'],
  ['void *', 'prompt_tokens'],
  ['int32_t', 'prompt_n_tokens'],
  ['const char *', 'language'],
  ['bool', 'detect_language suppress_blank suppress_nst'],
  ['float', 'temperature max_initial_ts length_penalty temperature_inc entropy_thold logprob_thold no_speech_thold'],
  ['int32_t', 'best_of beam_size'],
  ['float', 'patience'],
  ...['new_segment', 'progress', 'encoder_begin', 'abort', 'logits_filter'].map(
    (name) => ['void *', `${name}_callback ${name}_callback_user_data`] as const,
  ),
  ['void *', 'grammar_rules'],
  ['size_t', 'n_grammar_rules i_start_rule'],
  ['float', 'grammar_penalty'],
  ['bool', 'vad'],
  ['const char *', 'vad_model_path'],
  ['float', 'vad_threshold'],
  ['int32_t', 'min_speech_duration_ms min_silence_duration_ms'],
  ['float', 'max_speech_duration_s'],
  ['int32_t', 'speech_pad_ms'],
  ['float', 'samples_overlap'],
);

const CALLBACKS = {
  log: koffi.pointer(koffi.proto('void whisper_log(int, const char *, void *)')),
  read: koffi.pointer(koffi.proto('size_t whisper_read(void *, void *, size_t)')),
  eof: koffi.pointer(koffi.proto('bool whisper_eof(void *)')),
  close: koffi.pointer(koffi.proto('void whisper_close(void *)')),
  logits: koffi.pointer(koffi.proto('void whisper_logits_filter(void *, void *, void *, int, void *, void *)')),
  window: koffi.pointer(koffi.proto('bool whisper_encoder_begin(void *, void *, void *)')),
};

/** The folder that has the environment's Node. */
const PREFIX = path.join(process.execPath, '../..');

// whisper.cpp calls these libraries in place of its own, because they are loaded first and globally.
const ggml = ggmlLibraries(PREFIX);
koffi.load(ggml.base, { global: true });
koffi.load(ggml.registry, { global: true }).func('void ggml_backend_load_all_from_path(const char *)')(ggml.folder);

const library = koffi.load(path.join(PREFIX, 'lib/libwhisper.so'));
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller states the type of a C function
const bind = <F>(prototype: string): F => library.func(prototype) as F;
type Run = (model: Pointer, state: Pointer, params: Params, samples: Float32Array, count: number) => Promise<number>;
type OfModel<T> = (model: Pointer) => T;
type OfState<T> = (state: Pointer) => T;
type OfSegment<T> = (state: Pointer, segment: number) => T;

export const whisper = {
  newState: bind<OfModel<Pointer | null>>('void *whisper_init_state(void *)'),
  freeState: bind<OfState<void>>('void whisper_free_state(void *)'),
  defaults: bind<(strategy: number) => Params>('whisper_full_params whisper_full_default_params(int)'),
  /** The engine's own threads call the filter of the logits, and wait for the JavaScript thread, which must therefore not be blocked. */
  run: promisify(library.func('int whisper_full_with_state(void *, void *, whisper_full_params, const float *, int)').async) as Run,
  decode: bind<(model: Pointer, state: Pointer, tokens: Int32Array, count: number, past: number, threads: number) => number>(
    'int whisper_decode_with_state(void *, void *, const int32_t *, int, int, int)',
  ),
  isMultilingual: bind<OfModel<number>>('int whisper_is_multilingual(void *)'),
  startToken: bind<OfModel<number>>('int whisper_token_sot(void *)'),
  endToken: bind<OfModel<number>>('int whisper_token_eot(void *)'),
  firstTimeToken: bind<OfModel<number>>('int whisper_token_beg(void *)'),
  noSpeechToken: bind<OfModel<number>>('int whisper_token_nosp(void *)'),
  language: bind<OfState<number>>('int whisper_full_lang_id_from_state(void *)'),
  languageCode: bind<(language: number) => string>('const char *whisper_lang_str(int)'),
  segments: bind<OfState<number>>('int whisper_full_n_segments_from_state(void *)'),
  segmentStart: bind<OfSegment<number>>('int64_t whisper_full_get_segment_t0_from_state(void *, int)'),
  segmentEnd: bind<OfSegment<number>>('int64_t whisper_full_get_segment_t1_from_state(void *, int)'),
  tokens: bind<OfSegment<number>>('int whisper_full_n_tokens_from_state(void *, int)'),
  token: bind<(state: Pointer, segment: number, token: number) => TokenData>(
    'whisper_token_data whisper_full_get_token_data_from_state(void *, int, int)',
  ),
};

const vocabularySize = bind<OfModel<number>>('int whisper_n_vocab(void *)');
const logits = bind<OfState<Pointer>>('void *whisper_get_logits_from_state(void *)');

/** Valid until the next call of the engine. */
export function logitsOf(model: Pointer, state: Pointer): Float32Array {
  return new Float32Array(koffi.view(logits(state), 4 * vocabularySize(model)));
}

export interface Callbacks {
  /** Asked before each window of 30 s. */
  mayBegin(): boolean;
  /** Asked before each token, with the two before it. */
  mayEnd(lastButOne: number, last: number): boolean;
}

/** Calls `use` with the parameters that make the engine ask the callbacks. */
export async function withCallbacks(callbacks: Callbacks, use: (params: Params) => Promise<void>): Promise<void> {
  const size = koffi.sizeof('whisper_token_data');
  function filter(model: Pointer, _state: Pointer, tokens: Pointer, count: number, next: Pointer): void {
    const idAt = (at: number): number => koffi.decode(tokens, at * size, 'int32_t') as number;
    if (count >= 2 && !callbacks.mayEnd(idAt(count - 2), idAt(count - 1)))
      koffi.encode(next, 4 * whisper.endToken(model), 'float', -Infinity);
  }
  const params = {
    encoder_begin_callback: koffi.register(() => callbacks.mayBegin(), CALLBACKS.window),
    logits_filter_callback: koffi.register(filter, CALLBACKS.logits),
  };
  try {
    await use(params);
  } finally {
    for (const callback of Object.values(params)) koffi.unregister(callback);
  }
}

/** Loads the model, and silences the engine, whose messages would be stored as the job's log. Call it once. */
export function loadModel(file: WhisperFile): Pointer {
  let firstError = '';
  let isAtEnd = false;
  const log = (level: number, text: string): void => void (firstError = level === LOG_ERROR && firstError === '' ? text : firstError);
  bind<(callback: Pointer, data: null) => void>('void whisper_log_set(void *, void *)')(koffi.register(log, CALLBACKS.log), null);
  function read(_context: null, into: Pointer, size: number): number {
    const count = file.read(new Uint8Array(koffi.view(into, size)));
    isAtEnd = count < size;
    return count;
  }
  const loader = {
    context: null,
    read: koffi.register(read, CALLBACKS.read),
    eof: koffi.register(() => isAtEnd, CALLBACKS.eof),
    close: koffi.register(() => {}, CALLBACKS.close),
  };
  const params = { ...bind<() => Params>('whisper_context_params whisper_context_default_params()')(), use_gpu: false };
  const init = bind<(from: Params, params: Params) => Pointer | null>(
    'void *whisper_init_with_params_no_state(whisper_model_loader *, whisper_context_params)',
  );
  const model = init(loader, params);
  if (model === null) throw new Error(`whisper.cpp cannot load the model: ${firstError.trim()}`);
  return model;
}
