import { parseExactJson } from '#contract/inference/exact-json.ts';
import type { ChatMessage, GenerationRequest, Thinking, ToolSpec } from '#contract/inference/generation.ts';
import { isLevel, nearestLevels, COMMON_LEVELS } from '#contract/inference/reasoning-effort.ts';
import { REASONING_CLOSE } from '#contract/inference/reasoning-text.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

import { type ReasoningState, thinkingParameters } from '../reasoning.ts';
import { HERMES } from './call-formats.ts';
import { createShields, type PromptText, type Shield, type Vocabulary } from './control-names.ts';
import { effortVariables } from './effort-levels.ts';
import { compileTemplate, type Render, TemplateTooSlow } from './jinja.ts';
import { type OutputConstraint, outputOf } from './output-grammar.ts';
import { framingOf } from './reasoning-formats.ts';
import { withDocuments, withFlatSchema } from './template-fallbacks.ts';
import { templateVariables } from './template-messages.ts';
import { type TemplateTraits, traitsOf } from './template-traits.ts';

export type ChatRequest = Pick<
  GenerationRequest,
  'messages' | 'toolUse' | 'thinking' | 'templateArguments' | 'grammar' | 'jsonSchema' | 'needsDocuments' | 'template'
>;

export interface ChatPrompt {
  readonly texts: readonly PromptText[];
  /** Whether the prompt ends inside the reasoning, after it, or before the model has chosen. */
  readonly place: ReasoningState;
}

/** Coding agents send the same tools with every request, and compiling them takes tens of milliseconds. */
const MAX_CACHED_GRAMMARS = 16;
const MAX_CACHED_TEMPLATES = 4;
/** Marks the end of an assistant message that is being continued. The rendered prompt is cut there. */
const CUT = 'cgxcutxz';
const PROBE: ChatMessage = { role: 'user', content: 'probeUser' };

/** The final assistant message, if the completion continues it. */
function prefillOf(messages: readonly ChatMessage[]): ChatMessage | undefined {
  const last = messages.at(-1);
  return last?.role === 'assistant' && (last.toolCalls ?? []).length === 0 ? last : undefined;
}

/** Whether the completion continues a text of the assistant. A space at its start is then a part of that text. */
export function continuesText({ messages = [] }: ChatRequest): boolean {
  return (prefillOf(messages)?.content ?? '') !== '';
}

/** A model's own chat template and reply syntax, for any engine that takes tokens and a grammar. */
export class ModelChat {
  readonly traits: TemplateTraits;
  /** The control tokens that the parser needs to see. Engines leave all others out of the text. */
  readonly marks: readonly string[];
  /** The control token or text with which the template ends an assistant's message. */
  readonly replyEnd: string | undefined;
  /** `replyEnd`, unless it is a control token. A reply may spell out the name of a control token, such as `</s>`, and continue. */
  readonly endTexts: readonly string[];
  readonly #render: Render;
  /** A shield keeps the names of control tokens in users' text from becoming control tokens in the prompt. */
  readonly #newShield: () => Shield;
  readonly #outputs = new Map<string, OutputConstraint>();

  /** Null for a model without a template, and for a template that cannot render even one message. Engines then use their own renderer. */
  static of(source: string, vocabulary: Vocabulary): ModelChat | null {
    try {
      return ModelChat.checked(source, vocabulary);
    } catch {
      return null;
    }
  }

  /** @throws Error that says why the template cannot render a message */
  static checked(source: string, vocabulary: Vocabulary): ModelChat {
    const chat = new ModelChat(source, vocabulary);
    if (chat.prompt({ messages: [PROBE] }).texts.some(({ text }) => text.includes(PROBE.content))) return chat;
    throw new Error("it does not write the user's message");
  }

  /** Returns a function that gives the chat for a request. That function throws as `checked` if the request has a template. */
  static chooser(source: string, vocabulary: Vocabulary): (request: ChatRequest) => ModelChat | null {
    const own = ModelChat.of(source, vocabulary);
    const replacements = new Map<string, ModelChat>();
    return ({ template }) => {
      if (template === undefined) return own;
      const chat = replacements.get(template) ?? ModelChat.checked(template, vocabulary);
      evictOldest(replacements.set(template, chat), MAX_CACHED_TEMPLATES);
      return chat;
    };
  }

  private constructor(source: string, vocabulary: Vocabulary) {
    const render = compileTemplate(source);
    this.#render = (variables) => render({ ...dates(), bos_token: vocabulary.bos, eos_token: vocabulary.eos, ...variables });
    this.#newShield = createShields(vocabulary);
    this.traits = traitsOf(source, this.#render);
    const { calls = HERMES, reasoning, replyEnd } = this.traits;
    const syntax = stringsIn([calls, HERMES, reasoning]).join(' ');
    this.marks = vocabulary.controlNames.filter((name) => syntax.includes(name));
    const end = framingOf(reasoning)
      .reduce((text, mark) => text.replace(mark, ''), replyEnd)
      .trim();
    const name = vocabulary.controlNames.find((each) => end.startsWith(each)) ?? /^<[^<>\s]+>/.exec(end)?.[0];
    this.replyEnd = name === undefined || syntax.includes(name) ? undefined : name;
    this.endTexts = this.replyEnd === undefined || vocabulary.controlNames.includes(this.replyEnd) ? [] : [this.replyEnd];
  }

  /**
   * An assistant's message at the end is continued; otherwise a new one begins.
   *
   * @throws whatever the template raises about the messages
   */
  prompt(request: ChatRequest): ChatPrompt {
    const { messages: given = [], toolUse, thinking = 'auto' } = request;
    const variables = parseExactJson(request.templateArguments ?? '{}') as Record<string, unknown>;
    const messages = request.needsDocuments && !this.traits.showsDocuments ? withDocuments(given, variables['documents']) : given;
    const last = messages.at(-1);
    const prefill = prefillOf(messages);
    const continues = prefill !== undefined;
    const toRender = continues ? [...messages.slice(0, -1), { ...prefill, content: prefill.content + CUT }] : messages;
    const tools = toolUse === undefined || toolUse.choice === 'none' ? [] : toolUse.tools;
    const shield = this.#newShield();
    const options = this.#variables(thinking, { ...this.#effortVariables(thinking), ...shield.protect(variables) });
    const write = (conversation: readonly ChatMessage[], listed: readonly ToolSpec[], alternates = false): string =>
      this.#render({
        ...options,
        ...templateVariables({ messages: conversation, tools: listed }, this.traits, shield, alternates),
        add_generation_prompt: !continues,
      });
    // If the template raises an error, retry with alternating roles, and then with simpler schemas for the tools that it refuses.
    let text = tryRender(() => write(toRender, tools)) ?? tryRender(() => write(toRender, tools, true));
    if (text === undefined) {
      const listed = tools.map((tool) => (tryRender(() => write([PROBE], [tool])) === undefined ? withFlatSchema(tool) : tool));
      text = tryRender(() => write(toRender, listed)) ?? write(toRender, listed, true);
    }
    if (continues) return { texts: shield.restore(text.slice(0, text.includes(CUT) ? text.lastIndexOf(CUT) : undefined)), place: 'closed' };
    // After text, a call and its result, Gemma 4's template ends the message and starts no new one.
    const { replyEnd, replyStart } = this.traits;
    if (last?.role === 'tool' && this.replyEnd !== undefined && text.endsWith(replyEnd)) text += replyStart;
    const { more, place } = this.#leadIn(text, thinking, tools.length > 0);
    // Hunyuan 3 has no switch, and reasons only at a level.
    if (thinking === 'on' && place === 'closed' && this.traits.efforts.length > 0) return this.prompt({ ...request, thinking: 'medium' });
    return { texts: shield.restore(text + more), place };
  }

  /** @throws Error for schemas that cannot be compiled */
  output({ toolUse, grammar, jsonSchema }: ChatRequest, place: ReasoningState): OutputConstraint {
    const key = JSON.stringify([place, toolUse, jsonSchema, toolUse === undefined || toolUse.choice === 'none' ? grammar : null]);
    const { calls = HERMES, reasoning } = this.traits;
    const output = this.#outputs.get(key) ?? outputOf({ toolUse, grammar, jsonSchema, calls, reasoning, place });
    this.#outputs.delete(key);
    this.#outputs.set(key, output);
    evictOldest(this.#outputs, MAX_CACHED_GRAMMARS);
    return output;
  }

  /** The text that ends the reasoning at its budget, and leads to the answer. */
  closingText({ toolUse }: ChatRequest): string {
    const { close = REASONING_CLOSE, resume, direct = '' } = this.traits.reasoning ?? {};
    if (resume === undefined) return `\n${close}\n\n`;
    return close + resume + (toolUse === undefined || toolUse.choice === 'none' ? direct : '');
  }

  #effortVariables(thinking: Thinking): object {
    const { efforts, hasThinkingMode } = this.traits;
    const [level] = isLevel(thinking) ? nearestLevels(thinking, efforts.length > 0 ? efforts : COMMON_LEVELS) : [];
    return {
      ...(level && effortVariables(level)),
      ...(hasThinkingMode && thinking !== 'auto' && { thinking_mode: thinking === 'none' ? 'disabled' : 'enabled' }),
    };
  }

  /**
   * The template's variables. As with llama-server, a model that can reason does so by default, and `reasoning_effort` and
   * `preserve_reasoning` are also passed under the names that other model families use.
   */
  #variables(thinking: Thinking, given: Readonly<Record<string, unknown>>): object {
    const all: Record<string, unknown> = {
      enable_thinking: this.traits.reasoning !== undefined,
      ...thinkingParameters(thinking),
      ...given,
    };
    const { reasoning_effort: effort, preserve_reasoning: keep } = all;
    return {
      ...(effort === undefined ? {} : { reasoning_strength: effort }),
      ...(typeof keep === 'boolean' && {
        preserve_thinking: keep,
        clear_thinking: !keep,
        truncate_history_thinking: !keep,
        drop_thinking: !keep,
      }),
      ...all,
    };
  }

  /** Ends the reasoning in the prompt for a request that wants none, if the template has not. */
  #leadIn(prompt: string, thinking: Thinking, hasTools: boolean): { more: string; place: ReasoningState } {
    const { reasoning, hasThinkingSwitch } = this.traits;
    if (reasoning === undefined) return { more: '', place: 'closed' };
    const { open, close, resume, direct } = reasoning;
    const end = prompt.trimEnd();
    const place = end.endsWith(open) ? 'open' : end.endsWith(close) ? 'closed' : 'free';
    if (thinking !== 'none' || place === 'closed') return { more: '', place };
    if (place === 'free' && hasThinkingSwitch) return { more: '', place: 'closed' };
    if (direct !== undefined && !hasTools) return { more: direct, place: 'closed' };
    const start = place === 'open' ? '' : open;
    return { more: resume === undefined ? `${start}${start && '\n'}\n${close}\n\n` : start + close + resume, place: 'closed' };
  }
}

/** Undefined if the template raises an error about its input. */
function tryRender(render: () => string): string | undefined {
  try {
    return render();
  } catch (error) {
    if (error instanceof TemplateTooSlow) throw error;
    return undefined;
  }
}

function stringsIn(value: unknown): string[] {
  if (typeof value === 'string') return [value.replace('^', '')];
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(stringsIn) : [];
}

/** Templates that have no `strftime_now` read the date from these variables. It is in UTC, so that every device renders the same prompt. */
function dates(): { date_string: string; datetime: string } {
  const [, day, month, year] = new Date().toUTCString().split(' ');
  return { date_string: `${day} ${month} ${year}`, datetime: `${month} ${day} ${year}` };
}
