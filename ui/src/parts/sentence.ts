/** Splits a message at code in backticks. A backtick without a partner stays text. */
export function codeParts(message: string): { text: string; code: boolean }[] {
  return message.split(/`([^`]+)`/).map((text, index) => ({ text, code: index % 2 === 1 }));
}

/** A message may begin with a name, whose case matters. Its first word is no name if that word or the next is one of these. */
const COMMON_START =
  /^([a-z]+ )?(an?|another|the|this|that|these|those|there|its?|their|them|your?|no|not|nothing|none|only|one|some|all|each|every|more|too|again|if|until|for|with|without|to|at|under)\b(?![-./])|^[a-z]+ [`“]/;

/** Capitalises and punctuates an error message, and splits it at code in backticks. */
export function sentenceParts(message: string): { text: string; code: boolean }[] {
  const parts = codeParts(message);
  const [first] = parts;
  const last = parts.at(-1);
  if (first && COMMON_START.test(message)) first.text = first.text.slice(0, 1).toUpperCase() + first.text.slice(1);
  if (last && !/[.!?…]\s*$/.test(message)) last.text += '.';
  return parts.filter((part) => part.text !== '');
}
