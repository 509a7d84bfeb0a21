import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { estimateSpeechMemory } from '#contract/gguf/memory-estimate.ts';
import { type DeviceLimits, permits } from '#contract/inference/model-settings.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { deviceMayHave, type PoolRules } from '#contract/pools/pool-rules.ts';
import { poolsText, whyClosed } from '#contract/pools/pool-words.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { MAX_RECORDING_HOURS, SAMPLE_BYTES, SAMPLE_RATE } from '#contract/speech/speech-shards.ts';
import { MAX_RECORDING_BYTES } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { MODEL_PATH, PROGRAM_PATH } from './speech-files.ts';

/** The spec of the job that does one transcription. The job is private: no API key can see it. */

/** agent/speech/ is written for exactly these releases of whisper.cpp and of the packages with ggml, of which npm installs one. */
export const SPEECH_ENVIRONMENT = {
  conda: ['whisper.cpp=1.8.3', 'ffmpeg>=7', 'nodejs=26'],
  npm: {
    manifest: {
      dependencies: { koffi: '3.3.6' },
      optionalDependencies: { '@node-llama-cpp/linux-x64': '3.21.1', '@node-llama-cpp/linux-arm64': '3.21.1' },
    },
  },
};

/** The engine's default. More threads gain little, and more workers gain more. */
const MAX_THREADS = 4;
/** After this time without a request for results, the coordinator of the transcription counts as lost. */
const IDLE_SECONDS = 30;
const SCRATCH_MIB = Math.ceil((MAX_RECORDING_BYTES + MAX_RECORDING_HOURS * 3_600 * SAMPLE_RATE * SAMPLE_BYTES) / MIB) + 64;

export interface SpeechJob {
  readonly by: Principal;
  readonly program: ObjectRef;
  readonly model: ObjectRef;
  readonly limits: DeviceLimits;
  readonly threads: number;
  readonly recordingBytes: number;
}

export function speechJobSpec({ by, program, model, limits, threads, recordingBytes }: SpeechJob): JobSpec {
  const { pools, sites, trustedOnly: trusted } = limits;
  const spec = JobSpec.parse({
    version: 1,
    name: 'transcription',
    run: ['node', PROGRAM_PATH, MODEL_PATH, String(threads)],
    bundles: [{ object: program }, { object: model, readOnly: true }],
    environment: SPEECH_ENVIRONMENT,
    worker: {},
    open: { idleSeconds: IDLE_SECONDS },
    maxFailures: 2,
    limits: { memoryMiB: Math.ceil(estimateSpeechMemory(model.size) / MIB), timeoutSeconds: 3_600, scratchMiB: SCRATCH_MIB },
    resources: { cores: threads },
    constraints: { ...(pools && { pools }), ...(sites && { sites }), ...(trusted && { trusted }) },
  });
  // Only the jobs of one key share workers, so a malicious recording that compromises a worker cannot read another key's recordings.
  const workerGroup = sha256Hex(Buffer.from(JSON.stringify([by.tenant, by.keyId, spec])));
  // Smaller files go first, so that a dictation does not wait for hours of another recording.
  return { ...spec, priority: Math.clz32(recordingBytes) + 1, workerGroup };
}

/** As many threads as every machine that may do the work can give, so that all can take part. */
export function threadsFor(devices: readonly DeviceSummary[], rules: PoolRules, tenant: string, model: DeviceLimits): number {
  const offers = devices
    .filter((device) => permits(model, device) && deviceMayHave(rules, device, { tenant, pools: model.pools }))
    .flatMap(({ state, os, cores, slots, limits }) =>
      state !== 'revoked' && os === 'linux' && cores && slots ? { state, threads: Math.min(cores, slots, ceilingsOf(limits).cores) } : [],
    );
  // The limits of a machine's user are known only while it is connected.
  if (!offers.some(({ state }) => state === 'present')) return 1;
  return Math.max(1, Math.floor(offers.reduce((least, { threads }) => Math.min(least, threads), MAX_THREADS)));
}

/** The pools that both the model and the tenant may use; undefined if the model is not limited. @throws GridError FORBIDDEN */
export function poolsFor(rules: PoolRules, tenant: string, ofModel: readonly string[] | undefined): readonly string[] | undefined {
  if (ofModel === undefined) return undefined;
  const pools = ofModel.filter((pool) => whyClosed(rules, pool, tenant) === null);
  if (pools.length > 0) return pools;
  throw new GridError('FORBIDDEN', `The model runs only in ${poolsText(ofModel)}, where this key’s work may not run.`, {
    path: 'model',
    fix: 'Ask an administrator of the grid.',
  });
}
