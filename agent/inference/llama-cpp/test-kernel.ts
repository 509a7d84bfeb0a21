import { ifPossible } from '#runtime/errors.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';

import { ggmlCaller, logSynchronously } from './ggml-calls.ts';

/** The values of `ggml_backend_dev_type` for a card and for an integrated GPU. */
const GPU_TYPES = [1, 2];
const F32 = 0;
const INPUT = Float32Array.of(1, 2, 3, 4);
const FACTOR = 3;

/**
 * Scales a vector on each GPU of the engine that this process has loaded. A driver lists a GPU even if it cannot run the engine's code.
 * ggml aborts the process at most errors.
 *
 * @throws Error if a result is wrong
 */
export function runTestKernel(): void {
  const koffi = ifPossible(loadKoffi);
  // Models do not need this optional package.
  if (!koffi) return;
  const call = ggmlCaller(koffi);
  logSynchronously();
  koffi.struct('ggml_init_params', { mem_size: 'size_t', mem_buffer: 'void *', no_alloc: 'bool' });
  for (let at = 0; at < Number(call('size_t ggml_backend_dev_count()')); at++) {
    const device = call('void *ggml_backend_dev_get(size_t)', at);
    if (!GPU_TYPES.includes(Number(call('int ggml_backend_dev_type(void *)', device)))) continue;
    const backend = call('void *ggml_backend_dev_init(void *, const char *)', device, null);
    const context = call('void *ggml_init(ggml_init_params)', { mem_size: 2 ** 20, mem_buffer: null, no_alloc: true });
    const input = call('void *ggml_new_tensor_1d(void *, int, int64_t)', context, F32, INPUT.length);
    const output = call('void *ggml_scale(void *, void *, float)', context, input, FACTOR);
    const graph = call('void *ggml_new_graph(void *)', context);
    call('void ggml_build_forward_expand(void *, void *)', graph, output);
    const buffer = call('void *ggml_backend_alloc_ctx_tensors(void *, void *)', context, backend);
    // Other programs fill the GPU for now, which says nothing about its driver.
    if (buffer === null) continue;
    call('void ggml_backend_tensor_set(void *, const void *, size_t, size_t)', input, INPUT, 0, INPUT.byteLength);
    call('int ggml_backend_graph_compute(void *, void *)', backend, graph);
    const result = new Float32Array(INPUT.length);
    call('void ggml_backend_tensor_get(void *, void *, size_t, size_t)', output, result, 0, result.byteLength);
    call('void ggml_backend_buffer_free(void *)', buffer);
    call('void ggml_backend_free(void *)', backend);
    if (INPUT.some((value, n) => result[n] !== FACTOR * value)) throw new Error('a test kernel gave a wrong result');
  }
}
