/** Generates the manual page in man(7) format from the help of each command. */
import type { Command, Option } from 'commander'

/** A hidden command for packagers. */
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

/** Keeps dashes literal, and prevents lines from being read as roff requests. */
const escaped = (text: string) =>
  text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^(?=[.'])/gm, '\\&')
