/** How a model family marks its reasoning, and which other marks frame its reply. */
export interface ReasoningFormat {
  /** Occurs in the template or in a conversation that it renders. Default: `close`. The first format that matches is used. */
  readonly detect?: string;
  readonly open: string;
  readonly close: string;
  /** What the model writes after `close` before it answers or calls a tool. */
  readonly resume?: string;
  /** Other marks around the answer that are not part of it. */
  readonly framing?: readonly string[];
  /** Starts an answer without reasoning and without a call. Default: empty reasoning. */
  readonly direct?: string;
}

export const REASONING_FORMATS: readonly ReasoningFormat[] = [
  {
    detect: '<|channel|>',
    open: '<|channel|>analysis<|message|>',
    close: '<|end|>',
    resume: '<|start|>assistant',
    framing: [
      '<|channel|>final<|message|>',
      '<|channel|>final <|constrain|>json<|message|>',
      '<|channel|>final <|constrain|>JSON<|message|>',
      '<|channel|>commentary<|message|>',
      '<|end|>',
    ],
    direct: '<|channel|>final<|message|>',
  },
  { open: '<|channel>thought', close: '<channel|>' },
  {
    open: '<|START_THINKING|>',
    close: '<|END_THINKING|>',
    framing: ['<|START_RESPONSE|>', '<|END_RESPONSE|>', '<|START_TEXT|>', '<|END_TEXT|>'],
  },
  {
    open: '<|open|>think<|sep|>',
    close: '<|close|>think<|sep|>',
    resume: '<|open|>response<|sep|>',
    framing: ['<|close|>response<|sep|>', '<|close|>message<|sep|>'],
  },
  {
    detect: 'to=self',
    open: 'to=self<|message|>',
    close: '<|eom|>',
    resume: '<|start|>assistant',
    framing: [' to=user<|message|>', '<|eom|>'],
  },
  {
    detect: '<|begin|>assistant<|think|>',
    open: '<|think|>',
    close: '<|end|>',
    resume: '<|begin|>assistant',
    framing: ['<|content|>', '<|end|>'],
  },
  { open: 'Here are my reasoning steps:', close: '[BEGIN FINAL RESPONSE]', framing: ['[END FINAL RESPONSE]'] },
  { open: '<think:opensource>', close: '</think:opensource>' },
  // A reply without reasoning begins with the closing mark.
  { open: '<mm:think>', close: '</mm:think>', framing: ['</mm:think>'] },
  { open: '<seed:think>', close: '</seed:think>' },
  { open: '<think>', close: '</think>' },
  { open: '[THINK]', close: '[/THINK]' },
  { open: '<thought>', close: '</thought>' },
];

/** All marks that are removed from the answer. */
export function framingOf(format: ReasoningFormat | undefined): string[] {
  return [...(format?.resume === undefined ? [] : [format.resume]), ...(format?.framing ?? [])];
}
