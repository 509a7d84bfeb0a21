/** Splits a message at code in backticks. A backtick without a partner stays text. */
export function codeParts(message: string): { text: string; code: boolean }[] {
  return message.split(/`([^`]+)`/).map((text, index) => ({ text, code: index % 2 === 1 }));
}

/** Capitalises and punctuates an error message, and splits it at code in backticks. */
export function sentenceParts(message: string): { text: string; code: boolean }[] {
  const parts = codeParts(message);
  const [first] = parts;
  const last = parts.at(-1);
  if (first && !first.code) first.text = first.text.slice(0, 1).toUpperCase() + first.text.slice(1);
  if (last && !/[.!?…]\s*$/.test(message)) last.text += '.';
  return parts.filter((part) => part.text !== '');
}
