/** What only some model servers are known to do as the built-in engine does. A reply that needs a missing one says so. */
export const SERVER_ABILITIES = [
  // It continues a last message of the assistant.
  'takesPrefill',
  // Its model sees the tools of a request, through the template or in the messages.
  'takesTools',
  // It refuses a prompt that exceeds the listed context.
  'enforcesContext',
  // It applies the temperature, the seed, `top_p`, `top_k`, `min_p` and the penalties.
  'takesSampling',
  // It applies a logit bias, and a bias for a token that the model lacks is refused.
  'takesLogitBias',
  // Its template gets the request's variables, its effort, and the reasoning of earlier replies.
  'takesTemplateVariables',
  // Its model does not reason, or has a switch for that.
  'stopsReasoning',
  // It has shown that its model reads images.
  'readsImages',
  // Its model writes arguments as JSON. The parsers of llama-server and vLLM trim the raw strings of other formats.
  'keepsArgumentWhitespace',
  // It gives the two texts of a reranker's pair different token types.
  'takesTokenTypes',
  // It shows which names are control tokens.
  'showsControlTokens',
  // It shows which tokens the model expects around a text.
  'showsEnclosingTokens',
  // Each event of its stream has the numbers of tokens so far.
  'countsEachEvent',
] as const;

export type ServerAbility = (typeof SERVER_ABILITIES)[number];
export type ServerAbilities<T> = { readonly [Ability in ServerAbility]?: T | undefined };

export function abilitiesFrom<T>(valueOf: (ability: ServerAbility) => T): Record<ServerAbility, T> {
  return Object.fromEntries(SERVER_ABILITIES.map((ability) => [ability, valueOf(ability)])) as Record<ServerAbility, T>;
}
