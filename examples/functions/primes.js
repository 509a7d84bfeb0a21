/**
 * Counts the primes of a range.
 *
 * @param {{ from: number, to: number }} range
 */
export default function countPrimes({ from, to }) {
  let count = 0;
  for (let number = Math.max(from, 2); number < to; number++) if (isPrime(number)) count += 1;
  return count;
}

/** @param {number} number */
export function isPrime(number) {
  for (let divisor = 2; divisor * divisor <= number; divisor++) if (number % divisor === 0) return false;
  return number > 1;
}
