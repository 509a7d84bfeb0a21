import type { z } from 'zod';

import { unsupportedParameter } from '#gateway/inference/request/bad-request.ts';
import { lenientParser, type ParsedBody } from '#gateway/inference/request/lenient-parser.ts';
import { type RefusedFields, UNAPPLIED } from '#gateway/inference/request/refused-fields.ts';
import { paramOf } from '#gateway/inference/request/schema-errors.ts';

/**
 * Parses the body of every OpenAI endpoint. Clients add their own fields and those of other servers, so an unknown field is ignored and
 * reported. It is refused if OpenAI, vLLM, llama.cpp or Ollama define it, and it would change the answer.
 */

const NO_EXPIRY = 'Files do not expire; delete them with DELETE /v1/files/ID.';

/**
 * @param alsoRefused the endpoint's own additions to `UNAPPLIED`
 * @returns a parser that throws BadChatRequest, naming the first field that is invalid or refused
 */
export function bodyParser<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
  alsoRefused: RefusedFields = {},
): (body: unknown) => ParsedBody<z.output<S>> {
  return lenientParser(schema, { ...UNAPPLIED, output_expires_after: [NO_EXPIRY], ...alsoRefused });
}

/** The fields of an upload besides its file and purpose. @throws BadChatRequest */
export function ignoredParts(names: readonly string[]): readonly string[] {
  const expiry = names.find((name) => name.startsWith('expires_after'));
  if (expiry !== undefined) throw unsupportedParameter(paramOf([expiry]), NO_EXPIRY);
  return names;
}
