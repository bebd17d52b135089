/** Converts the interfaces of JSON responses to JSON Schema. Throws on syntax that it does not know. */
import { readFileSync } from 'node:fs'
import ts from 'typescript'

export type Schema = Record<string, unknown>

const PRIMITIVES = ['string', 'number', 'boolean', 'null']

export class TypeSchemas {
  /** The schemas that `ref` has been asked for, and those that they refer to. */
  readonly used: Record<string, Schema>
  readonly #declarations = new Map<string, ts.InterfaceDeclaration | ts.TypeAliasDeclaration>()

  constructor(files: readonly string[], known: Record<string, Schema>) {
    this.used = { ...known }
    for (const file of files) {
      const source = ts.createSourceFile(
        file,
        readFileSync(file, 'utf8'),
        ts.ScriptTarget.Latest,
        true,
      )
      for (const node of source.statements) {
        if (ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node)) {
          this.#declarations.set(node.name.text, node)
        }
      }
    }
  }

  ref(name: string): Schema {
    const node = this.#declaration(name)
    this.used[name] ??= {
      ...descriptionOf(node),
      ...(ts.isTypeAliasDeclaration(node)
        ? this.#convert(node.type)
        : this.#object(this.#members(name))),
    }
    return { $ref: `#/components/schemas/${name}` }
  }

  #declaration(name: string) {
    const node = this.#declarations.get(name)
    if (node === undefined) throw new Error(`none of the files declares ${name}`)
    return node
  }

  #members(name: string): ts.TypeElement[] {
    const node = this.#declaration(name)
    if (!ts.isInterfaceDeclaration(node)) throw new Error(`${name} is not an interface`)
    const parents = node.heritageClauses?.flatMap(({ types }) => types) ?? []
    return [...parents.flatMap((parent) => this.#members(parent.getText())), ...node.members]
  }

  #object(members: readonly ts.TypeElement[]): Schema {
    const properties: Record<string, Schema> = {}
    const required: string[] = []
    for (const member of members) {
      if (!ts.isPropertySignature(member) || member.type === undefined) throw unknownSyntax(member)
      properties[member.name.getText()] = {
        ...this.#convert(member.type),
        ...descriptionOf(member),
      }
      if (member.questionToken === undefined) required.push(member.name.getText())
    }
    return { type: 'object', required, properties }
  }

  #convert(node: ts.TypeNode): Schema {
    if (PRIMITIVES.includes(node.getText())) return { type: node.getText() }
    if (ts.isTypeReferenceNode(node)) return this.ref(node.getText())
    if (ts.isTypeLiteralNode(node)) return this.#object(node.members)
    if (ts.isArrayTypeNode(node)) return { type: 'array', items: this.#convert(node.elementType) }
    if (ts.isLiteralTypeNode(node) && ts.isStringLiteral(node.literal))
      return { const: node.literal.text }
    if (ts.isTypeOperatorNode(node) && node.operator === ts.SyntaxKind.ReadonlyKeyword)
      return this.#convert(node.type)
    if (!ts.isUnionTypeNode(node)) throw unknownSyntax(node)
    const anyOf = node.types
      .filter((type) => type.getText() !== 'undefined')
      .map((type) => this.#convert(type))
    return anyOf.length === 1 ? { ...anyOf[0] } : { anyOf }
  }
}

function descriptionOf(node: ts.Node): Schema {
  const text = ts.getTextOfJSDocComment(ts.getJSDocCommentsAndTags(node).at(-1)?.comment)
  return text === undefined ? {} : { description: text.replace(/\s+/g, ' ') }
}

function unknownSyntax(node: ts.Node): Error {
  return new Error(`cannot convert ${node.getText()} to JSON Schema`)
}
