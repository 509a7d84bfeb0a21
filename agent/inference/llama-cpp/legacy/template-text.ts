import { Template } from '@huggingface/jinja';

import type { ChatMessage, Thinking } from '#contract/inference/generation.ts';

import { leadIn, type ReasoningState, thinkingParameters, type ReasoningForm } from '../../reasoning.ts';

/**
 * Renders a chat template as its model was trained on it, reasoning included. The template is rendered with placeholders, which are
 * replaced by the messages' text afterwards, so that a user cannot inject a control token by writing its name.
 */

export interface PromptPiece {
  /** `template`: may contain control tokens. `said`: plain message text. `begin`, `end`: the model's BOS and EOS tokens. */
  readonly type: 'template' | 'said' | 'begin' | 'end';
  readonly text: string;
}

export interface TemplateText {
  readonly pieces: readonly PromptPiece[];
  /** Whether the prompt ends inside the reasoning. */
  readonly place: ReasoningState;
}

interface TemplateMessage {
  readonly role: string;
  readonly content: string;
  readonly reasoning_content?: string;
}

/** Letters and digits only, so that no template trims or escapes them. */
const MARK = /cgx(\d+)xz/;
const markOf = (index: number): string => `cgx${index}xz`;
const MARK_END = 'xz';

export interface TemplateOptions {
  readonly thinking: Thinking;
  /** The completion is constrained by a grammar. */
  readonly hasGrammar: boolean;
}

/**
 * Some templates accept a system message only at the start. For them, later ones become user messages.
 *
 * @throws whatever the template raises about the messages
 */
export function templateText(
  template: Template,
  form: ReasoningForm,
  messages: readonly ChatMessage[],
  options: TemplateOptions,
): TemplateText {
  try {
    return textAsGiven(template, form, messages, options);
  } catch (error) {
    const isLate = ({ role }: ChatMessage, index: number): boolean => role === 'system' && index > 0;
    if (!messages.some(isLate)) throw error;
    const adjusted = messages.map((message, index) => (isLate(message, index) ? { ...message, role: 'user' as const } : message));
    return textAsGiven(template, form, adjusted, options);
  }
}

function textAsGiven(
  template: Template,
  form: ReasoningForm,
  messages: readonly ChatMessage[],
  { thinking, hasGrammar }: TemplateOptions,
): TemplateText {
  const messagePieces: PromptPiece[] = [
    { type: 'begin', text: '' },
    { type: 'end', text: '' },
  ];
  const mark = (text: string): string => markOf(messagePieces.push({ type: 'said', text }) - 1);
  const merged = templateMessagesOf(messages, mark);
  const continues = messages.at(-1)?.role === 'assistant';
  const write = (wanted: Thinking): string =>
    template.render({
      messages: merged,
      add_generation_prompt: !continues,
      bos_token: markOf(0),
      eos_token: markOf(1),
      ...thinkingParameters(wanted),
    });

  const text = write(thinking);
  if (continues) {
    const last = merged.at(-1)?.content ?? '';
    const end = text.lastIndexOf(last) + last.length;
    return { pieces: piecesOf(text.slice(0, end), messagePieces), place: 'closed' };
  }
  const endOf = (whole: string): string => whole.slice(whole.lastIndexOf(MARK_END) + MARK_END.length);
  const { more, place } = leadIn(form, { end: endOf(text), thinking, hasGrammar, withoutReasoning: () => endOf(write('none')) });
  return { pieces: piecesOf(text + more, messagePieces), place };
}

/** Tool results become user messages, as models that use the call format of tool-text.ts were trained on. */
function templateMessagesOf(messages: readonly ChatMessage[], mark: (text: string) => string): TemplateMessage[] {
  const merged: TemplateMessage[] = [];
  for (const { role, content, thoughts } of messages) {
    const before = merged.at(-1);
    const text = role === 'tool' ? `<tool_response>\n${mark(content)}\n</tool_response>` : mark(content);
    // Many templates require user and assistant messages to alternate.
    if (before?.role === 'user' && (role === 'user' || role === 'tool'))
      merged[merged.length - 1] = { role: 'user', content: `${before.content}\n${role === 'user' ? '\n' : ''}${text}` };
    else if (role === 'assistant')
      merged.push({ role, content: text, ...(thoughts === undefined ? {} : { reasoning_content: mark(thoughts) }) });
    else merged.push({ role: role === 'tool' ? 'user' : role, content: text });
  }
  return merged;
}

function piecesOf(text: string, messagePieces: readonly PromptPiece[]): PromptPiece[] {
  const pieces: PromptPiece[] = [];
  let rest = text;
  for (let found = MARK.exec(rest); found !== null; found = MARK.exec(rest)) {
    pieces.push({ type: 'template', text: rest.slice(0, found.index) });
    const piece = messagePieces[Number(found[1])];
    if (piece !== undefined) pieces.push(piece);
    rest = rest.slice(found.index + found[0].length);
  }
  pieces.push({ type: 'template', text: rest });
  return pieces.filter((piece) => piece.type !== 'template' || piece.text !== '');
}
