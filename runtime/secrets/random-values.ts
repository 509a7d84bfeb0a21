/** Recognizes generated tokens and passwords by their characters alone. */

const WORD = /[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+/g;
/** What a person would write: a word that can be pronounced, an acronym, or a number. */
const READABLE = /^((?!.*[^aeiouy]{4})(?=.*[aeiouy])[a-z]{3,}|\d{2,})$/i;
const ACRONYM = /^[A-Z]{3,4}$/;
const HEX = /^(0x)?[\da-f]+$/i;
/** A path, also as the value of an option, or a hash with the name of its algorithm. */
const PLAIN = /(^(-\w)?|[=:,])(~|\.*|[A-Z]:)[/\\](?!\/)[^+]*(?<!=)$|^sha\d+[-:]/;
const PASSWORD = /^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?=.*[!@#$&^])[\w!@#$%&^*+?-]{10,64}$/;
const TOKEN_IN_URL = /\w:\/\/[\w-]{20,}@/;
/** Linux limits a variable to 128 KiB, and the patterns are not linear. */
const MAX_WORD_LENGTH = 2000;

/** Whether a text has many letters and digits in no readable order. Hashes and UUIDs have only hex digits. */
function isRandom(text: string): boolean {
  const parts = (text.match(/[A-Za-z\d]{5,}/g) ?? []).filter((part) => !HEX.test(part));
  const all = parts.join('');
  const [hasLower, hasUpper, hasDigit] = [/[a-z]/, /[A-Z]/, /\d/].map((kind) => kind.test(all));
  if (!(hasLower && hasUpper) && !hasDigit) return false;
  const words = parts.flatMap((part) => part.match(WORD) ?? []);
  const unreadable = words.filter((word) => !READABLE.test(word) && !(hasLower && ACRONYM.test(word))).join('').length;
  return parts.some(({ length }) => length >= 10) && new Set(all).size >= 13 && unreadable >= Math.max(9, all.length / 4);
}

export function looksGenerated(value: string): boolean {
  const words = value.split(/\s+/).map((word) => word.slice(0, MAX_WORD_LENGTH));
  return (
    PASSWORD.test(value) || words.some((word) => TOKEN_IN_URL.test(word) || (!PLAIN.test(word) && word.split(/[^\w+/-]/).some(isRandom)))
  );
}
