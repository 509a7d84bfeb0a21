import type { Option } from 'commander';

import type { CommandNode } from './command-nodes.ts';

/**
 * The completion scripts. Each walks the typed words down the command tree, skipping the values of options, and then offers subcommands
 * or options. It offers file names for values, for arguments and after `--`. Completing never starts corpgrid.
 */
export const SCRIPTS = { bash, zsh, fish, powershell } as const satisfies Record<string, (nodes: readonly CommandNode[]) => string>;

const flagsOf = (options: readonly Option[]): string[] =>
  options.flatMap(({ long, short }) => [long, short].filter((flag) => flag !== undefined));

function wordsOf({ subcommands, choices, options }: CommandNode): Record<'subs' | 'choices' | 'flags' | 'valued', readonly string[]> {
  const valued = flagsOf(options.filter(({ required }) => required));
  return { subs: subcommands.map(({ name }) => name), choices, flags: flagsOf(options), valued };
}

/** A function for bash and zsh that sets the words of a node. macOS has bash 3, which lacks associative arrays. */
function nodeFunction(nodes: readonly CommandNode[]): string {
  const cases = nodes.map((node) => {
    const assignments = Object.entries(wordsOf(node)).map(([name, words]) => `${name}='${words.join(' ')}'`);
    return `    '${node.path}') ${assignments.join(' ')} ;;`;
  });
  return `_corpgrid_node() {\n  case "$1" in\n${cases.join('\n')}\n  esac\n}`;
}

function bash(nodes: readonly CommandNode[]): string {
  return `${nodeFunction(nodes)}
_corpgrid() {
  local node=corpgrid subs choices flags valued word i skip= current="\${COMP_WORDS[COMP_CWORD]}"
  COMPREPLY=()
  _corpgrid_node "$node"
  for ((i = 1; i < COMP_CWORD; i++)); do
    word="\${COMP_WORDS[i]}"
    # bash splits --name=value into three words.
    if [[ $word == = ]]; then skip=1
    elif [[ -n $skip ]]; then skip=
    elif [[ $word == -- ]]; then return 0
    elif [[ -z $word || $word == *' '* ]]; then continue
    elif [[ " $valued " == *" $word "* ]]; then skip=1
    elif [[ " $subs " == *" $word "* ]]; then node="$node $word"; _corpgrid_node "$node"
    fi
  done
  [[ -n $skip ]] && return 0
  local IFS=$' \\n' offered="$subs $choices"
  [[ $current == -* ]] && offered="$flags"
  COMPREPLY=($(compgen -W "$offered" -- "$current")) || return 0
}
complete -o default -F _corpgrid corpgrid`;
}

function zsh(nodes: readonly CommandNode[]): string {
  return `${nodeFunction(nodes)}
_corpgrid() {
  local node=corpgrid subs choices flags valued word skip=
  _corpgrid_node "$node"
  for word in \${words[2,CURRENT-1]}; do
    if [[ -n $skip ]]; then skip=
    elif [[ $word == -- ]]; then skip=1; break
    elif [[ $word == *' '* ]]; then continue
    elif [[ " $valued " == *" $word "* ]]; then skip=1
    elif [[ " $subs " == *" $word "* ]]; then node="$node $word"; _corpgrid_node "$node"
    fi
  done
  if [[ -n $skip ]]; then _files
  elif [[ \${words[CURRENT]} == -* ]]; then compadd -- \${=flags}
  else compadd -- \${=subs} \${=choices} || _files
  fi
}
compdef _corpgrid corpgrid`;
}

function fish(nodes: readonly CommandNode[]): string {
  const quote = (text: string): string => `'${text.replaceAll(/[\\']/g, '\\$&').replaceAll(/\s+/g, ' ')}'`;
  const valued = nodes.flatMap((node) => wordsOf(node).valued.map((flag) => quote(`${node.path} ${flag}`)));
  const lines = nodes.flatMap(({ path, subcommands, choices, options }) => {
    const at = `complete -c corpgrid -n "__corpgrid_at '${path}'"`;
    return [
      ...subcommands.map(({ name, description }) => `${at} -f -a ${name} -d ${quote(description)}`),
      ...choices.map((choice) => `${at} -f -a ${choice}`),
      ...options.map(({ long, short, required, description }) =>
        [at, long && `-l ${long.slice(2)}`, short && `-s ${short.slice(1)}`, required && '-r', `-d ${quote(description)}`]
          .filter(Boolean)
          .join(' '),
      ),
    ];
  });
  return `set -g __corpgrid_nodes ${nodes.map(({ path }) => quote(path)).join(' ')}
set -g __corpgrid_valued ${valued.join(' ')}
function __corpgrid_at
  set -l node corpgrid
  set -l skip 0
  for word in (commandline -opc)[2..-1]
    if test $skip = 1
      set skip 0
    else if test "$word" = --
      return 1
    else if contains -- "$node $word" $__corpgrid_valued
      set skip 1
    else if contains -- "$node $word" $__corpgrid_nodes
      set node "$node $word"
    end
  end
  test "$node" = "$argv[1]"
end
complete -c corpgrid -e
${lines.join('\n')}`;
}

function powershell(nodes: readonly CommandNode[]): string {
  const entries = nodes.map((node) => {
    const lists = Object.entries(wordsOf(node)).map(([name, words]) => `${name} = @(${words.map((word) => `'${word}'`).join(', ')})`);
    return `    '${node.path}' = @{ ${lists.join('; ')} }`;
  });
  return `Register-ArgumentCompleter -Native -CommandName corpgrid -ScriptBlock {
  param($current, $ast, $cursor)
  $nodes = @{
${entries.join('\n')}
  }
  $node = 'corpgrid'
  $skip = $false
  foreach ($element in @($ast.CommandElements | Select-Object -Skip 1)) {
    if ($element.Extent.EndOffset -ge $cursor) { break }
    $word = $element.Extent.Text
    if ($skip) { $skip = $false }
    elseif ($word -eq '--') { return }
    elseif ($nodes[$node].valued -ccontains $word) { $skip = $true }
    elseif ($nodes[$node].subs -ccontains $word) { $node = "$node $word" }
  }
  if ($skip) { return }
  $offered = if ("$current".StartsWith('-')) { $nodes[$node].flags } else { $nodes[$node].subs + $nodes[$node].choices }
  foreach ($word in $offered) {
    if ($word.StartsWith("$current")) { [System.Management.Automation.CompletionResult]::new($word, $word, 'ParameterValue', $word) }
  }
}`;
}
