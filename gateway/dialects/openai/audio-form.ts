import { BadChatRequest, refuse } from '#gateway/inference/request/bad-request.ts';
import { checkUnapplied, LEAVE_OUT, type RefusedFields, refusing } from '#gateway/inference/request/refused-fields.ts';
import { parseJson } from '#contract/json-value.ts';
import { languageCode } from '#contract/speech/languages.ts';
import type { PieceSettings } from '#contract/speech/speech-shards.ts';
import { TRANSCRIPT_FORMATS, type TranscriptFormat } from '#contract/speech/transcript.ts';

/** The text fields of a request to `/v1/audio/transcriptions` or `/v1/audio/translations`. */

export const MAX_FIELD_BYTES = 16 * 1024;
/** In characters. Whisper reads only the last 224 tokens of a prompt. */
const MAX_PROMPT_LENGTH = 2_000;
const GRANULARITIES = 'timestamp_granularities';
const KNOWN_FIELDS = new Set([
  'model',
  'language',
  'prompt',
  'response_format',
  'temperature',
  'stream',
  'progress',
  'partial',
  GRANULARITIES,
]);
/** The fields of OpenAI and vLLM that would change a transcript. */
const REFUSED: RefusedFields = {
  ...refusing('known_speaker_names known_speaker_references', 'Whisper does not tell speakers apart.'),
  ...refusing('keywords hotwords', "Put the words into 'prompt'."),
  languages: ["Use 'language'."],
  to_language: ['Whisper translates only into English, at /v1/audio/translations.', ['en']],
  include: ["The response_format 'verbose_json' has the mean log-probability of each segment."],
  ...refusing('use_beam_search watermarking min_p seed frequency_penalty presence_penalty max_completion_tokens vllm_xargs', LEAVE_OUT),
  ...refusing('top_p repetition_penalty n', LEAVE_OUT, [1]),
  top_k: [LEAVE_OUT, [-1, 0]],
};

/** The form for the OpenAPI document. */
export const AUDIO_FORM = {
  type: 'object',
  properties: {
    file: { type: 'string', contentMediaType: 'application/octet-stream' },
    model: { type: 'string' },
    language: { type: 'string' },
    prompt: { type: 'string' },
    response_format: { enum: TRANSCRIPT_FORMATS },
    temperature: { type: 'number', minimum: 0, maximum: 1 },
    [`${GRANULARITIES}[]`]: { type: 'array', items: { enum: ['segment', 'word'] } },
    stream: { type: 'boolean' },
    progress: { type: 'boolean' },
    partial: { type: 'boolean' },
  },
  required: ['file', 'model'],
};

export interface AudioForm {
  readonly model: string | undefined;
  readonly format: TranscriptFormat;
  readonly streams: boolean;
  readonly showsProgress: boolean;
  /** As in `RecordingRequest`. */
  readonly acceptsPart: boolean;
  readonly settings: PieceSettings;
  /** The fields without effect. */
  readonly ignored: readonly string[];
}

const quoted = (text: string): string => `'${text.slice(0, 100)}'`;

/** An empty field counts as unset. @throws BadChatRequest */
export function parseAudioForm(fields: readonly (readonly [name: string, value: string])[], translates: boolean): AudioForm {
  // Clients write the items of a list as `name[]`, `name[0]` or `name`.
  const given = fields.flatMap(([name, value]) => (value === '' || value === 'null' ? [] : { name: name.replace(/\[\d*\]$/, ''), value }));
  const all = (wanted: string): string[] => given.flatMap(({ name, value }) => (name === wanted ? value : []));
  const last = (wanted: string): string | undefined => all(wanted).at(-1);
  const flag = (name: string): boolean => {
    const value = last(name)?.toLowerCase() ?? 'false';
    return /^(?:true|false|1|0)$/.test(value) ? value === 'true' || value === '1' : refuse(name, 'expected true or false');
  };

  for (const { name, value } of given) checkUnapplied(REFUSED, name, parseJson(value.toLowerCase()) ?? value);
  const wanted = last('response_format') ?? 'json';
  const format =
    TRANSCRIPT_FORMATS.find((known) => known === wanted) ??
    refuse('response_format', `${quoted(wanted)} is not supported; use ${TRANSCRIPT_FORMATS.join(', ')}`);
  const temperature = Number(last('temperature') ?? 0);
  if (!(temperature >= 0 && temperature <= 1)) refuse('temperature', 'expected a number from 0 to 1');
  const granularities = all(GRANULARITIES);
  if (granularities.some((one) => one !== 'word' && one !== 'segment')) refuse(GRANULARITIES, "expected 'word' or 'segment'");
  const hasWords = granularities.includes('word');
  if (hasWords && format !== 'verbose_json') refuse(GRANULARITIES, "the times of words need the response_format 'verbose_json'");
  const prompt = (last('prompt') ?? '').replaceAll('\0', '').trim().slice(-MAX_PROMPT_LENGTH).toWellFormed();
  return {
    model: last('model'),
    format,
    streams: flag('stream'),
    showsProgress: flag('progress'),
    acceptsPart: flag('partial'),
    settings: { language: languageOf(last('language') ?? 'auto'), translates, prompt, temperature, hasWords },
    ignored: given.flatMap(({ name }) => (KNOWN_FIELDS.has(name) ? [] : name)),
  };
}

function languageOf(given: string): string | null {
  if (given.toLowerCase() === 'auto') return null;
  const code = languageCode(given);
  if (code !== undefined) return code;
  const message = `Invalid language ${quoted(given)}: Whisper does not know it. Use a code of ISO 639-1, such as 'en' or 'de', or leave it out.`;
  throw new BadChatRequest('invalid_language_format', 'language', message);
}
