import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { loadChoicesOf } from '#actors/device/models/load-choices.ts';
import { planLoad } from '#actors/device/models/load-plan.ts';
import { poolsOf } from '#actors/device/models/memory-pools.ts';
import { withEngine } from '#actors/model-download/choose-engine.ts';
import { resolveSource } from '#actors/model-download/hub-repository.ts';
import { hubOf, parseModelSource } from '#actors/model-download/model-source.ts';
import { recentMachines } from '#actors/services/models/engine-support.ts';
import { inspectOnnx } from '#bin/conversion/onnx-conversion.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { checkEncoder } from '#sdk/safetensors/encoder.ts';
import { notForOnnx } from '#sdk/safetensors/onnx.ts';
import { startHubDouble } from '#tests/support/hub-double.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const DESK = { memoryBytes: 2 ** 33, gpuBytes: 0, runsOnnx: true };
const GPU = { ...DESK, hasModelGpu: true };
const SIZES = { max_position_embeddings: 512, vocab_size: 9, hidden_size: 8, num_hidden_layers: 1, num_attention_heads: 1 };
const MPNET = { 'config.json': { ...SIZES, architectures: ['MPNetForMaskedLM'], model_type: 'mpnet' } };
const MATRIX = [1, 2, 3, 4, 5, 6, 7, 8];
const bytesOf = (values) => Buffer.from(values.buffer);
const graphOf = (values) => ({ 'onnx/model.onnx': bytesOf(values) });
const STALE = graphOf(Float32Array.from(MATRIX, (value) => value + 0.001));
function safetensorsOf(dtype, values) {
  const header = JSON.stringify({ 'layer.0.query.weight': { dtype, shape: [4, 2], data_offsets: [0, values.byteLength] } });
  return { 'model.safetensors': Buffer.concat([bytesOf(BigUint64Array.of(BigInt(header.length))), Buffer.from(header), bytesOf(values)]) };
}
const NO_NPM = new GridError('MODEL_FAILED', 'not installed', { fix: 'check npm' });
/** A connected desktop, and one device that is not connected. */
function withAbsent(capabilities, row = {}) {
  const desk = { kinds: ['inference'], level: 2, os: 'linux', arch: 'x64', gpus: [], memoryBytes: 2 ** 33 };
  const device = { state: 'absent', lastSeenAt: 1e12, capabilities: { ...desk, ...capabilities }, ...row };
  return { machines: [DESK, ...recentMachines([device], 1e12)] };
}
const FILES = {
  'config.json': { ...SIZES, architectures: ['BertModel'] },
  'tokenizer.json': { normalizer: { lowercase: true } },
  'modules.json': [{ type: 'Pooling', path: '1_Pooling' }],
  '1_Pooling/config.json': {},
  ...safetensorsOf('F32', Float32Array.from(MATRIX)),
  ...graphOf(Float32Array.of(1, 3, 5, 7, 2, 4, 6, 8)),
};

/** What the pull says. Of llama.cpp's conversion, only the checks of the configuration run. */
async function choose({ files = {}, machines = [DESK], onnxError, ...wanted }): Promise<string> {
  const hub = await startHubDouble();
  onTestFinished(() => hub.close());
  const present = Object.entries({ ...FILES, ...files }).filter(([, json]) => json !== null);
  hub.repositories.set('o/m', {
    files: Object.fromEntries(present.map(([name, json]) => [name, Buffer.isBuffer(json) ? json : Buffer.from(JSON.stringify(json))])),
  });
  const { scheduler } = realHost();
  const session = {
    hub: hubOf(hub.url),
    signal: new AbortController().signal,
    after: (ms, run) => scheduler.after(ms, run),
    random: () => 0,
  };
  const folder = await temporaryFolder('pull');
  const inspect = (given) =>
    given.engine === 'onnx' ? inspectOnnx(given) : checkEncoder(given.source).then(() => ({ header: { purpose: 'vectors' } }));
  async function convert({ engine, source }) {
    if (engine === 'onnx' && onnxError) throw onnxError;
    return path.join(source, engine === 'onnx' ? 'onnx/model.onnx' : 'model.safetensors');
  }
  const place = {
    converter: { inspect, convert },
    partOf: (index) => path.join(folder, `${index}`),
    workFolder: path.join(folder, 'work'),
  };
  const found = await resolveSource(session, parseModelSource('hf:o/m', hub.url), wanted);
  const warnings = [];
  const inputs = { ...found, ...wanted, machines: async () => machines, onWarning: (text) => warnings.push(text) };
  const said = withEngine(session, inputs, place, async (model, note) => {
    await model.downloadWeights();
    await model.convert(false);
    return [note, ...warnings].join('; ');
  });
  return said.catch(({ message, fix }) => `refused: ${message}; ${fix}`);
}

it.each([
  [/runs on ONNX Runtime, on CPUs$/, {}],
  [/runs on ONNX/, { machines: [GPU], engine: 'onnx' }],
  [/llama.cpp, because the grid has GPUs/, { machines: [DESK, GPU] }],
  [/llama.cpp, because the platform of a machine/, { machines: [DESK, { ...DESK, runsOnnx: false }] }],
  [/llama.cpp, because no machine/, { machines: [] }],
  [/llama.cpp, because a machine lacks the memory/, { machines: [{ ...DESK, memoryBytes: 2 ** 26 }] }],
  [/llama.cpp, because Q8_0/, { quantize: 'Q8_0' }],
  [/llama.cpp, because --sha256/, { sha256: '0'.repeat(64) }],
  [/llama.cpp, because the pull asks/, { engine: 'llama.cpp' }],
  [/llama.cpp, because .* separate file/, { files: { 'onnx/model.onnx_data': 0 } }],
  [/llama.cpp, because .* lower case/, { files: { 'tokenizer_config.json': { do_lower_case: false } } }],
  [/llama.cpp, because .* not an encoder/, { files: { '1_Pooling/config.json': { pooling_mode: 'lasttoken' } } }],
  [/refused: .* Q8_0/, { quantize: 'Q8_0', engine: 'onnx' }],
  [/refused: .* pooling; .*--engine onnx/, { files: { 'modules.json': null, 'model.safetensors': null } }],
  [/with mean pooling/, { files: { 'modules.json': null, 'model.safetensors': null }, engine: 'onnx' }],
  [/runs on ONNX/, { files: MPNET, machines: [GPU] }],
  [/refused: llama.cpp has no MPNet.* has onnx\/model.onnx/, { files: { ...MPNET, 'onnx/model.onnx': null } }],
  [/refused: llama.cpp has no MPNet.* without --quantize/, { files: MPNET, quantize: 'Q8_0' }],
  [/llama.cpp, because .* not have the weights/, { files: STALE }],
  [/llama.cpp, because .* not have the weights/, { files: graphOf(Int8Array.from(MATRIX)) }],
  [/llama.cpp, because .* not have the weights/, { files: { 'model.safetensors': 'not a header' } }],
  [/runs on ONNX.* results may differ/, { files: STALE, engine: 'onnx' }],
  [/on CPUs$/, { files: graphOf(Float32Array.from(MATRIX)), engine: 'onnx' }],
  [/runs on ONNX/, { files: safetensorsOf('F16', Float16Array.from(MATRIX)) }],
  [
    /runs on ONNX/,
    {
      files: safetensorsOf(
        'BF16',
        new Uint16Array(Float32Array.from(MATRIX).buffer).filter((_, at) => at % 2),
      ),
    },
  ],
  [/refused: .* no MPNet.* not have the weights.* --engine onnx/, { files: { ...MPNET, ...STALE } }],
  [/refused: not installed; check npm; or try --engine llama.cpp/, { onnxError: NO_NPM }],
  [/refused: not installed; check npm$/, { onnxError: NO_NPM, files: MPNET, machines: [GPU] }],
  [/refused: .* no MPNet.* crashed; pull another/, { onnxError: notForOnnx('it crashed'), files: MPNET }],
  [/refused: .* no MPNet.* crashed; pull another/, { onnxError: notForOnnx('it crashed'), files: MPNET, machines: [GPU] }],
  [/refused: .* no safetensors/, { files: { 'model.safetensors': null }, engine: 'llama.cpp' }],
  [/runs on ONNX/, withAbsent({})],
  [/the platform of a machine lacks/, withAbsent({ os: 'darwin', arch: 'x64' })],
  [/runs on ONNX/, withAbsent({ os: 'darwin', arch: 'x64' }, { state: 'revoked' })],
  [/runs on ONNX/, withAbsent({ os: 'darwin', arch: 'x64' }, { retired: true })],
  [/runs on ONNX/, withAbsent({ os: 'darwin', arch: 'x64' }, { lastSeenAt: 1 })],
  [/the grid has GPUs/, withAbsent({ gpus: [{ engine: 'cuda' }] }, { retired: true })],
])('a pull says %s (case %#)', async (said, given) => {
  expect(await choose(given)).toMatch(said);
});

it('charges an ONNX model to the main memory of a machine with a GPU', () => {
  const pools = poolsOf({ memoryBytes: 2 ** 33, gpus: [{ engine: 'cuda', memoryBytes: 2 ** 33 }] });
  const { need } = planLoad({ needsBytes: 1_000, isOnnx: true }, {});
  expect(loadChoicesOf(need, pools, () => false).map((choice) => choice([2 ** 33, 2 ** 33])?.bytesByPool)).toEqual([[0, 1_000]]);
});
