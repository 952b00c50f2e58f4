package klog_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// packageSource holds the declarations of the binding, for all build tags.
type packageSource struct {
	types     map[string]ast.Expr
	functions []*ast.FuncDecl
}

func parsePackage(t *testing.T) packageSource {
	source := packageSource{types: map[string]ast.Expr{}}
	for _, path := range must[[]string](t)(filepath.Glob("*.go")) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file := must[*ast.File](t)(parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution))
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.TypeSpec:
				source.types[node.Name.Name] = node.Type
			case *ast.FuncDecl:
				source.functions = append(source.functions, node)
				return false
			}
			return true
		})
	}
	return source
}

// holdsBytes reports whether a caller can put a slice or array of bytes into a type, at any depth.
func (s packageSource) holdsBytes(typ ast.Node, visited map[string]bool) (found bool) {
	ast.Inspect(typ, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ArrayType:
			found = found || isByte(node.Elt)
		case *ast.Ellipsis:
			found = found || isByte(node.Elt)
		case *ast.Ident:
			if declared := s.types[node.Name]; declared != nil && !visited[node.Name] {
				visited[node.Name] = true
				found = found || s.holdsBytes(declared, visited)
			}
		case *ast.StructType:
			for _, field := range node.Fields.List {
				if field.Names == nil || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported) {
					found = found || s.holdsBytes(field.Type, visited)
				}
			}
			return false
		case *ast.Field:
			found = found || s.holdsBytes(node.Type, visited)
			return false
		case *ast.FuncType:
			// Only the results of a callback come from the caller.
			found = found || node.Results != nil && s.holdsBytes(node.Results, visited)
			return false
		case *ast.SelectorExpr:
			// The type belongs to another package.
			return false
		}
		return true
	})
	return found
}

func isByte(typ ast.Expr) bool {
	name, isName := typ.(*ast.Ident)
	return isName && (name.Name == "byte" || name.Name == "uint8")
}

// receiverName returns the name of a method's type, without a star or type parameters.
func receiverName(method *ast.FuncDecl) string {
	for node := range ast.Preorder(method.Recv.List[0].Type) {
		if name, isName := node.(*ast.Ident); isName {
			return name.Name
		}
	}
	return ""
}

// callsThatTakeBytes lists the exported calls with bytes in a parameter or in the receiver, as "Function" or "Type.Method".
func callsThatTakeBytes(t *testing.T) (names []string) {
	source := parsePackage(t)
	for _, function := range source.functions {
		name, visited := function.Name.Name, map[string]bool{}
		takesBytes := source.holdsBytes(function.Type.Params, visited)
		if function.Recv != nil {
			name = receiverName(function) + "." + name
			takesBytes = takesBytes || source.holdsBytes(function.Recv, visited)
		}
		if takesBytes && function.Name.IsExported() && ast.IsExported(name) {
			names = append(names, name)
		}
	}
	return names
}
