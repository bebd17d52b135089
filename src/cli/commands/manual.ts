/** The manual page, made from the help of each command, in the language of man(7). */
import type { Command, Option } from 'commander'

/** A command for those who make packages. People read the page with man(1). */
export function addManualCommand(program: Command, print: (text: string) => unknown): void {
  program
    .command('manual', { hidden: true })
    .description('print the manual page, for man(1)')
    .action(() => void print(manualOf(program)))
}

function manualOf(program: Command): string {
  const name = program.name()
  return [
    `.TH ${name.toUpperCase()} 1 "" "${name} ${program.version()}"`,
    '.SH NAME',
    `${escaped(name)} \\- makes a legacy HTTP API safe from stale lease holders`,
    '.SH SYNOPSIS',
    `.B ${escaped(name)}\n.I command\n[options]`,
    '.SH DESCRIPTION',
    escaped(program.description()),
    ...optionsOf(program),
    ...notesOf(program),
    '.SH COMMANDS',
    ...program.commands.flatMap((command) => sectionsOf(program, command)),
    '',
  ].join('\n')
}

/** The section of a command, and those of its subcommands. */
function sectionsOf(parent: Command, command: Command): string[] {
  const help = parent.createHelp()
  if (!help.visibleCommands(parent).includes(command)) return []
  return [
    `.SS ${escaped(help.commandUsage(command))}`,
    escaped(command.description()),
    ...optionsOf(command),
    ...notesOf(command),
    ...command.commands.flatMap((sub) => sectionsOf(command, sub)),
  ]
}

function optionsOf(command: Command): string[] {
  const help = command.createHelp()
  const isHelp = ({ long }: Option) => long === '--help'
  return help
    .visibleOptions(command)
    .filter((option) => !isHelp(option))
    .map(
      (option) =>
        `.TP\n\\fB${escaped(help.optionTerm(option))}\\fR\n${escaped(help.optionDescription(option)) || '\\&'}`,
    )
}

/** What a command's help says after its options. */
function notesOf(command: Command): string[] {
  let text = ''
  command.configureOutput({ writeOut: (part) => (text += part) })
  command.outputHelp()
  const notes = text.slice(command.helpInformation().length).trim()
  return notes === '' ? [] : ['.PP', '.nf', escaped(notes), '.fi']
}

/** Keeps dashes as they are typed, and lines from being read as requests. */
const escaped = (text: string) =>
  text.replaceAll('\\', '\\e').replaceAll('-', '\\-').replace(/^(?=[.'])/gm, '\\&') // prettier-ignore
