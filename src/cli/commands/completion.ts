/**
 * Generates shell completion from the command definitions. The scripts are self-contained: Tab
 * starts no process.
 */
import type { Command, Option } from 'commander'

const SHELLS = { bash, zsh, fish } as const

export function addCompletionCommand(program: Command, print: (text: string) => unknown): void {
  program
    .command('completion')
    .description('print a shell completion script')
    .addArgument(program.createArgument('<shell>').choices(Object.keys(SHELLS)))
    .addHelpText('after', AFTER_HELP)
    .action((shell: keyof typeof SHELLS) => void print(SHELLS[shell](placesOf(program))))
}

const AFTER_HELP = `
To install it for yourself:
  fencing-proxy completion bash > ~/.local/share/bash-completion/completions/fencing-proxy
  fencing-proxy completion fish > ~/.config/fish/completions/fencing-proxy.fish
  fencing-proxy completion zsh > DIRECTORY/_fencing-proxy    # one of those in $fpath`

/** What can follow a command. */
interface Place {
  /** The command's words after the program's name, each preceded by a space: ' inject check'. */
  readonly path: string
  readonly commands: readonly Word[]
  readonly options: readonly Option[]
  /** Candidates for a word without a leading dash. If empty, file names are completed. */
  readonly words: readonly Word[]
}

interface Word {
  readonly name: string
  readonly description: string
}

function placesOf(command: Command, path = ''): Place[] {
  const help = command.createHelp()
  const options = help.visibleOptions(command)
  const commands = help.visibleCommands(command).map((sub) => ({
    name: sub.name(),
    description: sub.description(),
  }))
  const [argument] = command.registeredArguments
  const choices = argument?.argChoices?.map((name) => ({ name, description: '' }))
  const words =
    choices ?? (argument === undefined && commands.length === 0 ? wordsOf(options) : commands)
  // `command.commands` omits `help`, so the words after `help` are completed as if it were absent.
  const below = command.commands.filter((sub) => commands.some(({ name }) => name === sub.name()))
  return [
    { path, commands, options, words },
    ...below.flatMap((sub) => placesOf(sub, `${path} ${sub.name()}`)),
  ]
}

const wordsOf = (options: readonly Option[]): Word[] =>
  options.flatMap(({ short, long, description }) =>
    [short, long].flatMap((name) => (name === undefined ? [] : [{ name, description }])),
  )

const takesValue = ({ required, optional }: Option) => required || optional

/** Quotes a text for any of these shells. Descriptions become one line. */
const quoted = (text: string, quote = `'\\''`) =>
  `'${text.replace(/\s+/g, ' ').replaceAll("'", quote)}'`

/**
 * Lists the commands, and the options that take a value. Each is prefixed with the path of its
 * parent command, and quoted for a shell.
 */
function steps(places: readonly Place[]): { commands: string[]; valued: string[] } {
  const valued = places.flatMap(({ path, options }) =>
    wordsOf(options.filter(takesValue)).map(({ name }) => quoted(`${path} ${name}`)),
  )
  return { commands: places.slice(1).map(({ path }) => quoted(path)), valued }
}

/**
 * Generates the code that the bash and zsh scripts share. That code finds the current command, and
 * lists the words that may follow it.
 */
function search(places: readonly Place[], word: string, list: (words: readonly Word[]) => string) {
  const { commands, valued } = steps(places)
  const arms = places.flatMap(({ path, options, words }) => [
    `      ${quoted(`${path}:-`)}*) list=(${list(wordsOf(options))}) ;;`,
    `      ${quoted(`${path}:`)}*) list=(${list(words)}) ;;`,
  ])
  return `    case "$at ${word}" in
      ${valued.join(' | ')}) ((i++)) ;;
      ${commands.join(' | ')}) at+=" ${word}" ;;
    esac
  done
  # The word after such an option is its value.
  if ((i == current)); then
    case "$at:$begun" in
${arms.join('\n')}
    esac
  fi`
}

function bash(places: readonly Place[]): string {
  const list = (words: readonly Word[]) => words.map(({ name }) => name).join(' ')
  return `# bash completion for fencing-proxy
_fencing_proxy() {
  local at= i current=$COMP_CWORD begun=\${COMP_WORDS[COMP_CWORD]}
  local -a list=()
  for ((i = 1; i < current; i++)); do
${search(places, '${COMP_WORDS[i]}', list)}
  COMPREPLY=($(compgen -W "\${list[*]}" -- "$begun"))
}
# Where nothing fits, it completes files.
complete -o default -F _fencing_proxy fencing-proxy
`
}

function zsh(places: readonly Place[]): string {
  const list = (words: readonly Word[]) =>
    words.map(({ name, description }) => quoted(`${name}:${description}`)).join(' ')
  return `#compdef fencing-proxy
_fencing-proxy() {
  local at= i current=$CURRENT begun=$PREFIX
  local -a list=()
  for ((i = 2; i < current; i++)); do
${search(places, '${words[i]}', list)}
  _describe 'fencing-proxy' list || _files
}
if [[ $funcstack[1] == _fencing-proxy ]]; then
  _fencing-proxy "$@"
else
  compdef _fencing-proxy fencing-proxy
fi
`
}

function fish(places: readonly Place[]): string {
  const { commands, valued } = steps(places)
  const text = (words: string) => quoted(words.replaceAll('\\', '\\\\'), "\\'")
  const lines = places.flatMap(({ path, options, words }) => {
    const add = `complete -c fencing-proxy -n "__fencing_proxy_at '${path}'"`
    return [
      ...(words.length > 0 ? [`${add} -f`] : []),
      ...words
        .filter(({ name }) => !name.startsWith('-'))
        .map(({ name, description }) => `${add} -a ${name} -d ${text(description)}`),
      ...options.map((option) => {
        const { short, long, description } = option
        const names = [short && ` -s ${short.slice(1)}`, long && ` -l ${long.slice(2)}`]
        return `${add}${names.join('')}${takesValue(option) ? ' -r' : ''} -d ${text(description)}`
      }),
    ]
  })
  return `# fish completion for fencing-proxy
function __fencing_proxy_at --description 'Whether the words so far lead to this command'
  set -l at ''
  set -l isValue no
  for word in (commandline -opc)[2..]
    if test $isValue = yes
      set isValue no
      continue
    end
    switch "$at $word"
      case ${valued.join(' ')}
        set isValue yes
      case ${commands.join(' ')}
        set at "$at $word"
    end
  end
  test "$at" = "$argv"
end
${lines.join('\n')}
`
}
