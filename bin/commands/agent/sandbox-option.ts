import { InvalidArgumentError, Option } from 'commander';

export function sandboxOption(description: string): Option {
  return new Option('--sandbox <grade>', description).argParser((grade) => {
    if (grade === 'own' && process.platform === 'linux') return grade;
    throw new InvalidArgumentError('Only own can be chosen, and only on Linux. Without this option the agent uses its best sandbox.');
  });
}
