import type { z } from 'zod';

import { unsupportedParameter } from '#gateway/inference/request/bad-request.ts';
import { lenientParser, type ParsedBody } from '#gateway/inference/request/lenient-parser.ts';
import { paramOf } from '#gateway/inference/request/schema-errors.ts';

/**
 * Parses the body of every OpenAI endpoint. Clients add their own fields and those of other servers, so an unknown field is ignored and
 * reported. It is refused only if the response would be wrong without it.
 */

const USE_TOOLS = "Use 'tools' and 'tool_calls'.";
const USE_FORMAT = "Use 'response_format' with a JSON Schema.";
const NO_EXPIRY = 'Files do not expire; delete them with DELETE /v1/files/ID.';
const NO_AUDIO = 'Chat has no audio here; send a recording to /v1/audio/transcriptions.';
const OWN_TEMPLATE = "The grid applies the model's own chat template; send a prompt of your own to /v1/completions.";

/** Fields of OpenAI, llama.cpp, vLLM and Ollama that cannot be ignored, with what to do instead. */
const REFUSED = new Map([
  ['functions', USE_TOOLS],
  ['messages[].function_call', USE_TOOLS],
  ['audio', NO_AUDIO],
  ['messages[].audio', NO_AUDIO],
  ['messages[].images', "Send images as content parts of the type 'image_url'."],
  ['moderation', 'The grid does not moderate content.'],
  ...['grammar', 'json_schema', 'structured_outputs', 'guided_json', 'guided_regex', 'guided_choice', 'guided_grammar'].map(
    (name) => [name, USE_FORMAT] as const,
  ),
  ['chat_template', OWN_TEMPLATE],
  ['continue_final_message', OWN_TEMPLATE],
  ['conversation', "This grid does not store conversations: set 'previous_response_id', or send the whole conversation."],
  ['output_expires_after', NO_EXPIRY],
]);

/**
 * @param alsoRefused the endpoint's own additions to `REFUSED`
 * @returns a parser that throws BadChatRequest, naming the first field that is invalid or refused
 */
export function bodyParser<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
  alsoRefused: Readonly<Record<string, string>> = {},
): (body: unknown) => ParsedBody<z.output<S>> {
  return lenientParser(schema, new Map([...REFUSED, ...Object.entries(alsoRefused)]));
}

/** The fields of an upload besides its file and purpose. @throws BadChatRequest */
export function ignoredParts(names: readonly string[]): readonly string[] {
  const expiry = names.find((name) => name.startsWith('expires_after'));
  if (expiry !== undefined) throw unsupportedParameter(paramOf([expiry]), NO_EXPIRY);
  return names;
}
