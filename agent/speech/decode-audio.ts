import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { closeSync, openSync, readSync, statSync } from 'node:fs';

import { MAX_RECORDING_HOURS, SAMPLE_BYTES, SAMPLE_RATE } from '#contract/speech/speech-shards.ts';

/** Decodes a recording with ffmpeg. It runs only in the sandbox. */

/** Playlists and scripts are not among these formats, because they name other files. */
const FORMATS = 'wav,w64,mp3,mov,ogg,matroska,flac,aac,ac3,aiff,amr,asf,au,avi,caf,flv,mpeg,mpegts';
const MAX_SECONDS = MAX_RECORDING_HOURS * 3_600;

const NO_AUDIO = 'is not audio or video in a supported format, such as WAV, MP3, M4A, Ogg, WebM, FLAC or MP4';
/** ffmpeg decodes as much as a truncated file has, and mentions the truncation only in its log. */
const TRUNCATION_MESSAGE = /moov atom not found|partial file|File ended prematurely|filesize and duration do not match/;

/** The file is at fault. The message completes "The file", and has nothing of its content. */
export class BadRecording extends Error {
  readonly isTooLong: boolean;

  constructor(problem: string, isTooLong = false) {
    super(problem);
    this.isTooLong = isTooLong;
  }
}

export interface Track {
  /** Counts the audio tracks from 0. */
  readonly index: number;
  readonly channels: number;
}

export interface Decoded {
  /** The number of samples in each channel. */
  readonly samples: number;
  /** 1, or 2 that are interleaved. */
  readonly channels: number;
  readonly isCut: boolean;
}

function run(program: string, file: string, args: readonly string[]): SpawnSyncReturns<string> {
  const input = ['-v', 'warning', '-protocol_whitelist', 'file', '-format_whitelist', FORMATS, '-i', file];
  const result = spawnSync(program, [...input, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    encoding: 'latin1',
    maxBuffer: 16 * 1024 ** 2,
  });
  const { signal, stderr, error } = result;
  if (error !== undefined && 'code' in error && error.code === 'ENOBUFS') throw new BadRecording('is too damaged to be decoded');
  if (error !== undefined) throw error;
  if (signal !== null || stderr.includes('No space left on device')) throw new Error(`${program} ended with ${signal ?? 'a full disk'}`);
  return result;
}

function undecodable(file: string, said: string): BadRecording {
  const isKnown = TRUNCATION_MESSAGE.test(said) || inspectContainer(file).isKnown;
  return new BadRecording(isKnown ? 'is cut off or damaged: its audio cannot be decoded' : NO_AUDIO);
}

/** The audio tracks, first those that are marked as the default. @throws BadRecording */
export function tracksOf(file: string): Track[] {
  const wanted = ['-select_streams', 'a', '-show_entries', 'stream=channels,codec_tag_string:stream_disposition=default', '-of', 'json'];
  const { status, stdout, stderr } = run('ffprobe', file, wanted);
  if (status !== 0) throw undecodable(file, stderr);
  const { streams } = JSON.parse(stdout) as {
    streams: { channels?: number; codec_tag_string?: string; disposition: { default: number } }[];
  };
  const tracks = streams.map(({ channels = 1, disposition }, index) => ({ index, channels, rank: -disposition.default }));
  // An iPhone repeats a video's stereo track as spatial audio, which ffmpeg cannot decode.
  return tracks.filter(({ index }) => index === 0 || streams[index]?.codec_tag_string !== 'apac').sort((a, b) => a.rank - b.rank);
}

/**
 * Writes a track as decoded audio. Of more than two channels, the even ones become the left and the odd ones the right. @throws
 * BadRecording
 */
export function decodeAudio(from: string, to: string, track: Track): Decoded {
  const channels = track.channels > 1 ? 2 : 1;
  // ffmpeg's own mix drops the microphone that it takes for a subwoofer, and fails for unusual counts.
  const mean = (first: number): string => Array.from({ length: 64 / channels }, (_, n) => `c${first + channels * n}`).join('+');
  const mix = channels === 1 ? `pan=mono|c0<${mean(0)}` : `pan=stereo|c0<${mean(0)}|c1<${mean(1)}`;
  // Gaps in the track become silence, so that timestamps match those of a video.
  const filter = ['-map', `0:a:${track.index}`, '-af', `${mix},aresample=${SAMPLE_RATE}:async=1:first_pts=0`];
  const output = ['-nostdin', '-nostats', '-t', String(MAX_SECONDS / channels + 1), '-f', 's16le', '-y', to];
  const { status, stderr } = run('ffmpeg', from, [...filter, ...output]);
  const samples = Math.floor((statSync(to, { throwIfNoEntry: false })?.size ?? 0) / SAMPLE_BYTES / channels);
  const isCut = TRUNCATION_MESSAGE.test(stderr) || samples / SAMPLE_RATE < inspectContainer(from).seconds - 0.01;
  if (isCut ? samples === 0 : status !== 0) throw undecodable(from, stderr);
  if (samples === 0) throw new BadRecording('is empty: its audio track has no samples');
  if (samples * channels <= MAX_SECONDS * SAMPLE_RATE) return { samples, channels, isCut };
  // The scratch space holds the longest recording only in mono.
  if (channels > 1) return decodeAudio(from, to, { ...track, channels: 1 });
  throw new BadRecording(`is longer than the limit of ${MAX_RECORDING_HOURS} hours`, true);
}

interface Container {
  /** The file begins like a supported format. */
  readonly isKnown: boolean;
  /** The duration that the container states exactly, or 0. */
  readonly seconds: number;
}

/** ffmpeg does not report every cut of a FLAC file. The coordinator has checked the length of WAV and Ogg files. */
function inspectContainer(file: string): Container {
  const descriptor = openSync(file, 'r');
  try {
    const bytes = Buffer.alloc(26);
    const head = bytes.subarray(0, readSync(descriptor, bytes));
    const magic = head.toString('latin1', 0, 8);
    const seconds = magic.startsWith('fLaC') && head.length === 26 ? flacSeconds(head) : 0;
    return { isKnown: /^(?:RIFF|OggS|fLaC|ID3|.Eß£|....ftyp)/s.test(magic), seconds };
  } finally {
    closeSync(descriptor);
  }
}

/** STREAMINFO has the sample rate in 20 bits, and 8 bits later the number of samples in 36. */
function flacSeconds(head: Buffer): number {
  const bits = head.readBigUInt64BE(18);
  return Number(BigInt.asUintN(36, bits)) / Math.max(1, Number(bits >> 44n));
}
