import { randomBytes } from 'node:crypto';

import { z } from 'zod';

import { leadIn, type ReasoningState, thinkingParameters, type ReasoningForm } from '#agent/inference/reasoning.ts';
import type { ChatMessage, GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import { callsAsText, toolInstructions } from '#contract/inference/tool-text.ts';

import type { HttpClient } from '../http-engine/http-client.ts';
import { infillPrompt, tokenize } from './llama-tokens.ts';

const Templated = z.object({ prompt: z.string() });

/** Letters and digits only, so that no template trims or escapes them. */
const MARK = /cgx[0-9a-f]{32}x/;

interface ServerMessage {
  readonly role: 'system' | 'user' | 'assistant';
  readonly content: string;
  readonly thoughts?: string | undefined;
}

export interface LlamaPrompt {
  readonly tokens: number[];
  /** Whether the prompt ends inside the reasoning. */
  readonly place: ReasoningState;
}

/** Tool results become user messages and calls become assistant text, as models that use this call format were trained on. */
function serverMessagesOf(messages: readonly ChatMessage[], toolUse: ToolUse | undefined): ServerMessage[] {
  const merged: ServerMessage[] = [];
  for (const { role, content, toolCalls = [], thoughts } of messages) {
    const before = merged.at(-1);
    const messageText = role === 'tool' ? `<tool_response>\n${content}\n</tool_response>` : content;
    const calls = callsAsText(toolCalls);
    // Many templates require user and assistant messages to alternate.
    if (before?.role === 'user' && (role === 'user' || role === 'tool'))
      merged[merged.length - 1] = { role: 'user', content: `${before.content}\n${role === 'user' ? '\n' : ''}${messageText}` };
    else if (role === 'tool') merged.push({ role: 'user', content: messageText });
    else merged.push({ role, content: messageText === '' || calls === '' ? messageText + calls : `${messageText}\n${calls}`, thoughts });
  }
  if (toolUse === undefined || toolUse.choice === 'none') return merged;
  const instructions = toolInstructions(toolUse.tools);
  const [first, ...rest] = merged;
  if (first?.role !== 'system') return [{ role: 'system', content: instructions }, ...merged];
  return [{ role: 'system', content: `${first.content}\n\n${instructions}` }, ...rest];
}

/**
 * Renders and tokenizes the prompt. llama-server parses control tokens in any text, so a user could inject one by writing its name. The
 * template is therefore rendered with placeholders, which are replaced by the messages as plain text.
 *
 * @param form the model's reasoning marks, if the request wants the reasoning separated
 * @throws ServedError `PROMPT` if the template refuses the messages
 */
export async function llamaPrompt(
  http: HttpClient,
  request: GenerationRequest,
  signal: AbortSignal,
  form: ReasoningForm | null = null,
): Promise<LlamaPrompt> {
  const { messages, prompt, controlTokens: special = false, toolUse, grammar } = request;
  if (typeof prompt === 'string' && request.suffix !== undefined)
    return { tokens: await infillPrompt(http, prompt, request.suffix, signal), place: 'free' };
  if (prompt !== undefined) {
    const given = typeof prompt === 'string' ? await tokenize(http, prompt, { special, begin: true }, signal) : [...prompt];
    return { tokens: given, place: 'free' };
  }
  // The server applies a grammar from the first token on, which rules out reasoning.
  const thinking = grammar === undefined ? (request.thinking ?? 'auto') : 'none';
  const merged = serverMessagesOf(messages ?? [], toolUse);
  const marks = new Map<string, string>();
  const mark = (messageText: string): string => {
    const name = `cgx${randomBytes(16).toString('hex')}x`;
    marks.set(name, messageText);
    return name;
  };
  const marked = merged.map(({ role, content, thoughts }) => {
    return { role, content: mark(content), ...(thoughts === undefined ? {} : { reasoning_content: mark(thoughts) }) };
  });
  const parameters = form === null ? {} : { chat_template_kwargs: thinkingParameters(thinking) };
  const written = (given: typeof marked): Promise<z.infer<typeof Templated>> =>
    http.post('/apply-template', { messages: given, ...parameters }, Templated, signal);
  const { prompt: text } = await written(marked).catch((error: unknown) => {
    // Some templates accept a system message only at the start. For them, later ones become user messages.
    const adjusted = marked.map((message, index) =>
      message.role === 'system' && index > 0 ? { ...message, role: 'user' as const } : message,
    );
    if (adjusted.every(({ role }, index) => role === marked[index]?.role)) throw error;
    return written(adjusted);
  });
  const continues = merged.at(-1)?.role === 'assistant';
  const lead: { more: string; place: ReasoningState } =
    form === null || continues ? { more: '', place: continues ? 'closed' : 'free' } : leadIn(form, text.split(MARK).at(-1) ?? '', thinking);
  const tokens: number[] = [];
  for (const { piece, special } of piecesOf(text + lead.more, marks))
    tokens.push(...(await tokenize(http, piece, { special, begin: special && tokens.length === 0 }, signal)));
  return { tokens, place: lead.place };
}

function piecesOf(text: string, marks: ReadonlyMap<string, string>): { piece: string; special: boolean }[] {
  const pieces: { piece: string; special: boolean }[] = [];
  let rest = text;
  for (let found = MARK.exec(rest); found !== null; found = MARK.exec(rest)) {
    pieces.push({ piece: rest.slice(0, found.index), special: true }, { piece: marks.get(found[0]) ?? '', special: false });
    rest = rest.slice(found.index + found[0].length);
  }
  pieces.push({ piece: rest, special: true });
  return pieces.filter(({ piece }) => piece !== '');
}
