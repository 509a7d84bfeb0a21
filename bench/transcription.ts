import path from 'node:path';

import { openRecording } from '#sdk/client/open-recording.ts';
import { streamTranscription } from '#sdk/client/transcription-stream.ts';
import type { AgentProcess, Grid } from '#tests/support/grid.ts';
import { bareEngine, ffmpeg, record, type Recording } from '#tests/support/speech/recordings.ts';
import { wordErrorRate } from '#tests/support/speech/sentences.ts';
import { familyOf, MODEL, speechWorkersOf, startSpeechGrid } from '#tests/support/speech/speech-grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from './benchmark.ts';
import { usageOf } from './support/process-usage.ts';

/** 64 sentences give 12 pieces, which two agents share evenly. The long recording is ten times the short one. */
const FULL = { sentences: 64, shortMinutes: 48, memoryPieces: 3 };
const QUICK = { sentences: 10, shortMinutes: 6, memoryPieces: 1 };
const MAX_WARM_UP_ROUNDS = 10;

const transcribe = async ({ client }: Grid, file: string): Promise<string> =>
  (await streamTranscription(client, MODEL, await openRecording(file), { language: 'en' })).text;

/** Seconds of audio for each second. A wrong transcript does not count as fast. */
async function speedOf({ file, text, seconds }: Recording, run: (file: string) => Promise<string>): Promise<number> {
  const since = performance.now();
  const heard = await run(file);
  const speed = (1_000 * seconds) / (performance.now() - since);
  if (wordErrorRate(text, heard) > 10) throw new Error(`the transcript is wrong: ${heard.slice(0, 200)}`);
  return speed;
}

/** The sum of the resident memory of processes, some of which may have ended. */
function megabytesOf(pids: readonly number[]): number {
  const each = (pid: number): number => {
    try {
      return usageOf([pid]).megabytes || 0;
    } catch {
      return 0;
    }
  };
  return pids.reduce((sum, pid) => sum + each(pid), 0);
}

/**
 * The peak memory of this client, the coordinator and all processes of the agent, for a WAV file that repeats `speech`. The whole file is
 * uploaded, decoded, cut and queued, but the request is cancelled after some pieces, since the others would take an hour.
 */
async function peakMegabytes(grid: Grid, agent: AgentProcess, speech: Recording, minutes: number, pieces: number): Promise<number> {
  const file = path.join(grid.folder, 'repeated.wav');
  await ffmpeg('-stream_loop', '-1', '-i', speech.file, '-t', String(minutes * 60), '-c', 'copy', file);
  let peak = 0;
  let done = 0;
  const timer = setInterval(() => (peak = Math.max(peak, megabytesOf([process.pid, grid.coordinator.pid, ...familyOf(agent.pid)]))), 100);
  const enough = new AbortController();
  const onSegments = (): void => (++done === pieces ? enough.abort() : undefined);
  try {
    await streamTranscription(grid.client, MODEL, await openRecording(file), { language: 'en', signal: enough.signal, onSegments });
  } catch (error) {
    if (!enough.signal.aborted) throw error;
  } finally {
    clearInterval(timer);
  }
  if (done < pieces) throw new Error(`the recording of ${minutes} minutes gave only ${done} pieces`);
  return peak;
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const { sentences, shortMinutes, memoryPieces } = quick ? QUICK : FULL;
  const grid = await startSpeechGrid();
  try {
    const sentence = await record(path.join(grid.folder, 'sentence.wav'), 1);
    const meeting = await record(path.join(grid.folder, 'meeting.wav'), sentences);
    note('the bare engine');
    const bare = await speedOf(meeting, await bareEngine(grid.folder));

    /** Returns when the agent has the environment and a worker with the model. */
    async function startWarmAgent(name: string): Promise<AgentProcess> {
      const agent = await grid.startAgent(name, { dedicated: true });
      for (let round = 0; round < MAX_WARM_UP_ROUNDS; round++) {
        await Promise.all(grid.agents.map(() => transcribe(grid, sentence.file)));
        if (speechWorkersOf(agent).length > 0) return agent;
      }
      throw new Error(`the agent ${name} got no work`);
    }
    note('one agent');
    const agent = await startWarmAgent('one');
    const one = await speedOf(meeting, (file) => transcribe(grid, file));
    note('two agents');
    const second = await startWarmAgent('two');
    const two = await speedOf(meeting, (file) => transcribe(grid, file));
    await second.stop();
    note('memory');
    const short = await peakMegabytes(grid, agent, meeting, shortMinutes, memoryPieces);
    const long = await peakMegabytes(grid, agent, meeting, 10 * shortMinutes, memoryPieces);

    const figures = {
      audioSeconds: meeting.seconds,
      bareAudioSecondsPerSecond: bare,
      oneAgentAudioSecondsPerSecond: one,
      twoAgentsAudioSecondsPerSecond: two,
      shortRecordingMinutes: shortMinutes,
      shortRecordingMegabytes: short,
      longRecordingMegabytes: long,
    };
    return {
      figures: Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, rounded(value)])),
      ratios: { oneAgentToBare: rounded(one / bare), twoAgentsToOne: rounded(two / one), longToShortMemory: rounded(long / short) },
      // A tenth is what the garbage collectors of four processes vary by.
      targets: { oneAgentToBare: { atLeast: 0.95 }, twoAgentsToOne: { atLeast: 1.7 }, longToShortMemory: { atMost: 1.1 } },
      absent: {},
    };
  } finally {
    await grid.end();
  }
}

export const transcription: Benchmark = {
  about: 'transcription with whisper-tiny on one and two agents of one thread, against whisper.cpp’s own program; memory for 8 hours',
  run,
};
